-- transfer.lua: pass a lock from one holder to another: to one that only a handle names, or
-- back from there.
--
-- KEYS[1]  lock    see lib_holder.lua
-- ARGV[1]  from    who has it
-- ARGV[2]  to      who is to have it
-- ARGV[3]  ends    when this request ends, by the server's clock in ms
-- ARGV[4]  lease   integer > 0, milliseconds: it lasts for so long at least
-- ARGV[5]  first   the number of the first try to get it from a handle: what that client has with
--                  a smaller one is another hold. 0: from has it, and nobody else
--
-- Returns  {1, now, left}  passed on, for so many ms
--          {0, now}        from doesn't have it; nothing was written
--          {3, now}        the request had ended; nothing was written
--          {4, now}        a later request of this client was there before
-- Writes   KEYS[1], whose life is never shortened      Publishes  nothing
-- Repeat   safe: a further copy finds that to has it, or an earlier try of the same client,
--          and says so
local lock, from, to, lease, first = KEYS[1], ARGV[1], ARGV[2], tonumber(ARGV[4]), tonumber(ARGV[5])

local now = clock()
local left = math.min(tonumber(ARGV[3]) - now, lease)
if left <= 0 then
  return { 3, now }
end
local present = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1]
if not present then
  return { 0, now }
end
if present ~= from and present ~= to then
  local mine = string.find(from, ':detached:0$') and to or from -- the other one is a handle's
  local number = number_of(present, client_of(mine))
  if first == 0 or not number or number < first then
    return { 0, now }
  elseif number > number_of(mine, client_of(mine)) then
    return { 4, now }
  end
end
left = math.max(left, redis.call('PTTL', lock))
if present == to then
  return { 1, now, redis.call('PTTL', lock) }
end
pass_on(lock, present, to, 1, left)
return { 1, now, left }
