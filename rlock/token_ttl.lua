-- token_ttl.lua: run a script that changes the TTL of fenced locks, and then make their tokens expire a given time
-- after them. It follows lib_token.lua, and that script's text as the function command(ARGV).
--
-- KEYS[i]  lock     see lib_holder.lua
-- ARGV     those of the command, then token and changes for each lock, then keep
--          token    the key of the last token; see acquire_fenced.lua
--          changes  the key of an election's list of changes, which expires with the token; '': none
--          keep     integer > 0, milliseconds: how long those keys outlive the lock
--          These keys are in the slot of their lock. They aren't in KEYS, or a slot migration would defer renewals
--
-- Returns  the reply of the command
-- Writes   what the command writes; the expiry of token and changes, unless they have none
-- Repeat   as safe as the command: the expiry is computed from the current state, whoever holds the lock
local keep, own = tonumber(ARGV[#ARGV]), #ARGV - 1 - 2 * #KEYS

local function follow(lock, token, changes)
  -- A key without expiry was last written by a client without the option, which would not extend one.
  local last = redis.call('PTTL', token) >= 0 and last_token(token)
  local lock_ttl = last and redis.call('PTTL', lock)
  if not lock_ttl or lock_ttl == -1 then
    return
  end
  local ttl = token_ttl(last, lock_ttl, keep)
  redis.call('PEXPIRE', token, ttl)
  if changes ~= '' then
    redis.call('PEXPIRE', changes, ttl)
  end
end

local argv = {}
for i = 1, own do
  argv[i] = ARGV[i]
end
local reply = command(argv)
for i, lock in ipairs(KEYS) do
  -- pcall: a key that is out of reach, as during a slot migration, must not fail a renewal or a release. It keeps its
  -- expiry until the next command, and the clock has passed its token by then.
  pcall(follow, lock, ARGV[own + 2 * i - 1], ARGV[own + 2 * i])
end
return reply
