-- leader.lua: say who leads, and what has changed.
--
-- KEYS[1]  lock, KEYS[2] news: see proclaim.lua
-- KEYS[3]  token  integer: of the latest term
-- ARGV[1]  holder  of the latest change that the caller knows; '': it knows none
-- ARGV[2]  token   of that
-- ARGV[3]  step    of that
--
-- Returns  {left, holder, token, then of each later change holder, token, step, value}: left is
--          for how many ms the leader stays if it isn't heard of; '' and 0: nobody leads
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only looks
local lock, news, known, step = KEYS[1], KEYS[2], tonumber(ARGV[2]), tonumber(ARGV[3])

local holder = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1] or ''
local said = { redis.call('PTTL', lock), holder, redis.call('GET', KEYS[3]) or '0' }
local all = redis.call('LRANGE', news, 0, -1)
local seen = 0 -- where the change stands that the caller knows
for i = 1, #all, 4 do
  if all[i] == ARGV[1] and all[i + 2] == ARGV[3] then
    seen = i
  end
end
for i = seen > 0 and seen + 4 or 1, #all, 4 do
  local token = tonumber(all[i + 1])
  -- If Redis has lost data, tokens may begin anew: whoever leads now is new in any case. So is
  -- the last value of the same leader, if the later one that the caller knows was lost.
  local new = all[i] == holder and (holder ~= ARGV[1] or i + 3 == #all)
  if seen > 0 or new or token > known or token == known and tonumber(all[i + 2]) > step then
    for j = i, i + 3 do
      said[#said + 1] = all[j]
    end
  end
end
return said
