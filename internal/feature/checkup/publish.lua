-- publish.lua: publish a message, as the release of a lock does.
--
-- KEYS[1]  probe    selects the server; it isn't accessed
-- ARGV[1]  channel  a channel in the slot of KEYS[1]
--
-- Returns  the number of subscribers; the text of the error if the server rejected the command
-- Writes   nothing      Publishes  '0'
-- Repeat   safe: only the caller listens
local channel = ARGV[1]

local subscribers = redis.pcall('PUBLISH', channel, '0')
return type(subscribers) == 'number' and subscribers or subscribers.err
