-- lib_token.lua: read a fencing token. It follows lib_holder.lua in the scripts of fenced locks.
--
-- KEYS     see the script that follows
-- ARGV     see the script that follows
--
-- Returns  nothing: this file only defines a function
-- Repeat   safe: it only reads

-- last_token returns the last fencing token: 0 if the key is absent, nil if it holds something else.
local function last_token(key)
  local last = redis.pcall('GET', key) -- pcall: the key may have another type
  if last == false then
    return 0
  end
  if type(last) == 'table' and not string.find(last.err, 'WRONGTYPE', 1, true) then
    redis.call('GET', key) -- raise any other error, such as a missing ACL permission
  end
  if type(last) == 'string' and (last == '0' or string.find(last, '^[1-9]%d*$')) then
    return tonumber(last)
  end
end
