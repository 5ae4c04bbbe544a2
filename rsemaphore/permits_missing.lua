-- permits_missing.lua: check that permits exist, before a release that needs several commands.
--
-- KEYS     see expired.lua
-- ARGV     at most 1,000 IDs
--
-- Returns  0  all exist
--          i  the i-th is unknown or has expired
-- Writes   nothing      Publishes  nothing
-- Repeat   see record.lua
function operations.missing(_, ...)
  for i, id in ipairs({ ... }) do
    if not expiry_of(id) then
      return i
    end
  end
  return 0
end
