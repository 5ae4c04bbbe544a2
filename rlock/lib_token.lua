-- lib_token.lua: reads a fencing token. It follows lib_holder.lua in the scripts of fenced locks.
--
-- KEYS     of the script that follows
-- ARGV     likewise
--
-- Returns  nothing: this is a function
-- Repeat   it writes nothing

-- last_token returns the last fencing token, nil if the key holds none.
local function last_token(key)
  local last = redis.pcall('GET', key) -- pcall: a key of another type
  if last == false then
    return 0
  end
  if type(last) == 'table' and not string.find(last.err, 'WRONGTYPE', 1, true) then
    redis.call('GET', key) -- a right that is missing: say so
  end
  if type(last) == 'string' and (last == '0' or string.find(last, '^[1-9]%d*$')) then
    return tonumber(last)
  end
end
