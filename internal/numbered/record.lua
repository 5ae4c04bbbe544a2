-- record.lua: opens every script whose operations count once, however often and
-- however late copies of a command arrive. perform.lua closes it; in between stand the
-- operations, each a function of the table operations.
--
-- KEYS[1]  key      what the script is about
-- KEYS[2]  record   string: the number of this client's last command on KEYS[1], and
--                   its answers
-- KEYS     those of the operations, and last one that never exists: so Redis runs none of
--          them while their cluster slot moves, where it might stop one half-way
-- ARGV[1]  number   of this command: larger than those before it
-- ARGV[2]  life     how long the record lives from now, in ms
-- ARGV     the operations; see perform.lua
--
-- Returns  {now, number, answers}, if there is nothing to do: the server's time in ms,
--          and what the record says. Number 0: the client doesn't know the time yet
-- Writes   KEYS[2]       Publishes  nothing
-- Repeat   a copy finds its number, and gets the same answers. An older one finds a
--          larger number, and learns nothing of use
local record, this_command = KEYS[2], tonumber(ARGV[1])
local clock = redis.call('TIME')
local now = tonumber(clock[1]) * 1000 + math.floor(tonumber(clock[2]) / 1000)

if ARGV[3] == '0' then
  return { now, 0, '' }
end
local said = redis.call('GET', record)
-- Also for a record that isn't there: after a write that needs no memory Redis refuses
-- no other, however full it is. What is released has to arrive.
redis.call('PEXPIRE', record, ARGV[2])
if said then
  local last, answers = string.match(said, '^(%d+) (.*)$')
  if tonumber(last) >= this_command then
    return { now, tonumber(last), answers }
  end
else
  redis.call('SET', record, '0 ', 'PX', ARGV[2]) -- a user who may not is stopped before anything is done
end

-- An operation returns a whole number, or one of these if it found a key that holds
-- something else: another type, or a value that can't be ours.
local other_type, other_value = 'type', 'value'
local operations = {}

-- text reads a string: false if there is none, other_type if it is none.
local function text(key)
  local value = redis.pcall('GET', key)
  if type(value) ~= 'table' then
    return value
  end
  if string.find(value.err, 'WRONGTYPE') then
    return other_type
  end
  return redis.call('GET', key) -- raises the error
end
