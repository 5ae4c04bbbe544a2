-- record.lua: the start of every script whose operations run at most once, however many
-- duplicates arrive and however late. The operations follow it, as functions in the
-- table operations. Only clock.lua precedes it, and perform.lua comes last.
--
-- KEYS[1]  key      the key that the operations change
-- KEYS[2]  record   string: the sequence number of this client's last command on
--                   KEYS[1], and its results
-- KEYS     further keys of the operations, then one that never exists. That one keeps
--          Redis from running the script, and aborting it halfway, while the slot migrates
-- ARGV[1]  seq      sequence number of this command: higher than all earlier ones
-- ARGV[2]  ttl      of the record, in ms
-- ARGV     the operations; see perform.lua
--
-- Returns  'now seq results' if there is nothing to run: the server's time in ms, and
--          the record. seq is 0 if the client doesn't know the server's time yet
-- Writes   the expiry of KEYS[2] if it returns the record, because WAIT covers only writes
-- Publishes  nothing
-- Repeat   safe: a duplicate finds its own number and gets the same results. An older
--          command finds a higher number and runs nothing
local record = KEYS[2]

if ARGV[3] == '0' then
  return now_text .. ' 0 '
end
local recorded = redis.call('GET', record)
if recorded then
  local last = string.match(recorded, '^(%d+) ')
  if last + 0 >= ARGV[1] + 0 then
    redis.call('PEXPIRE', record, ARGV[2])
    return now_text .. ' ' .. recorded
  end
end
-- This SET changes nothing, and shows whether Redis is out of memory. If it fails for another reason, such as the
-- ACL, no operation may run. The write that WAIT needs is the record, which perform.lua always stores.
local probe = redis.pcall('SET', record, '0 ', 'PX', ARGV[2], recorded and 'NX' or 'XX')
local refusal = probe and probe.err
local memory_is_full = refusal and string.find(refusal, 'OOM command')
if refusal and not memory_is_full then
  redis.call('SET', record, recorded or '0 ', 'PX', ARGV[2]) -- raises the error
end

-- An operation returns an integer, or one of these if a key has the wrong type or an
-- unusable value.
local other_type, other_value = 'type', 'value'
local operations = {}

-- partial returns the result of an operation that granted only some of its requests. refusal is
-- the integer that the next request would get by itself.
local function partial(granted, refusal)
  return granted > 0 and string.format('%.0f/%.0f', granted, refusal) or refusal
end

-- text returns the string at key: false if the key is missing, other_type if it isn't a string.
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
