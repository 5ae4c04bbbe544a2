-- dequeue.lua: give up a place in the queue of a fair lock, and the lock, if it was granted
-- meanwhile.
--
-- KEYS[1]  lock     see lib_holder.lua
-- KEYS[2]  queue, timeout, alive: see lib_queue.lua
-- ARGV[1]  holder   later than all that the waiter asked for: see acquire_fair.lua
-- ARGV[2]  channel  of the lock; each waiter's is <channel>:<place>
-- ARGV[3]  wait     milliseconds that its place added to the queue
-- ARGV[4]  place    by which it stands in the queue
-- ARGV[5]  present  the client's own holder that is in, and stays; '': none
--
-- Returns  {1, now, listeners}  given up; -1: the notification was refused
--          {0, now}             it had none
-- Writes   KEYS[1] if the waiter has it; KEYS[2], KEYS[3], KEYS[4]: those behind it move up
--          by wait
-- Publishes  '0' to who is next, if the lock is free and this was the first
-- Repeat   safe: a further copy finds no place, and later holders have larger numbers
local lock, channel, wait, owner, present = KEYS[1], ARGV[2], tonumber(ARGV[3]), ARGV[4], ARGV[5]
local client = client_of(owner)

local there = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1]
local number = there and there ~= present and number_of(there, client)
local granted = number and number > number_of(owner, client) and number <= number_of(ARGV[1], client)
local place = redis.call('ZSCORE', timeout, owner)
local first = redis.call('LINDEX', queue, 0) == owner
local next = (granted or first and not there) and next_up(owner) or nil
if granted then
  redis.call('DEL', lock)
end
local gone = redis.call('LREM', queue, 1, owner)
if not place and gone == 0 and not granted then
  return { 0, now }
end
redis.call('ZREM', timeout, owner)
redis.call('ZREM', alive, owner)
if place then
  shift(redis.call('ZRANGEBYSCORE', timeout, place, '+inf', 'WITHSCORES'), -wait)
end
return { 1, now, tell_next(channel, next) }
