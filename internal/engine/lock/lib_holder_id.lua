-- lib_holder_id.lua: tell a holder from an application's field in a lock's hash.
--
-- KEYS     see the script that follows
-- ARGV     see the script that follows
--
-- Returns  nothing: this file only defines a function
-- Writes   nothing      Publishes  nothing
-- Repeat   see the script that follows

-- is_holder reports whether a field may be a holder ID. Those end in a number, except the two UUIDs of a handle of format 1.
local function is_holder(field)
  return string.find(field, ':%-?%d+$') or #field == 73 and string.find(field, '^[%x-]+:[%x-]+$')
end
