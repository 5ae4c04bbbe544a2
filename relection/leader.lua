-- leader.lua: return the current leader, and the changes since one that the caller has seen.
--
-- KEYS[1]  lock     see proclaim.lua
-- KEYS[2]  changes  see proclaim.lua
-- KEYS[3]  token    integer: token of the latest term
-- ARGV[1]  holder   holder ID of the latest change that the caller has seen; '' if none
-- ARGV[2]  token    token of that change
-- ARGV[3]  step     step of that change
--
-- Returns  {ttl, holder, token, then holder, token, step and value of each later change}
--          ttl is the leader's remaining lease in ms; holder is '' if there is no leader
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
local lock, changes, known, step = KEYS[1], KEYS[2], tonumber(ARGV[2]), tonumber(ARGV[3])

local holder = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1] or ''
local reply = { redis.call('PTTL', lock), holder, redis.call('GET', KEYS[3]) or '0' }
local all = redis.call('LRANGE', changes, 0, -1)
local seen = 0 -- index of the change that the caller has seen
for i = 1, #all, 4 do
  if all[i] == ARGV[1] and all[i + 2] == ARGV[3] then
    seen = i
  end
end
for i = seen > 0 and seen + 4 or 1, #all, 4 do
  local token = tonumber(all[i + 1])
  -- Tokens can restart after a data loss, so a different current leader always counts as new. So does the
  -- last value of the same leader, if the later value that the caller has seen was lost.
  local new = all[i] == holder and (holder ~= ARGV[1] or i + 3 == #all)
  if seen > 0 or new or token > known or token == known and tonumber(all[i + 2]) > step then
    for j = i, i + 3 do
      reply[#reply + 1] = all[j]
    end
  end
end
return reply
