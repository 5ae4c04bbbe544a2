-- permits_missing.lua: look whether permits are there, before they are released in
-- several commands.
--
-- KEYS     see expired.lua
-- ARGV     ids, a thousand at most
--
-- Returns  0  all are there
--          i  the i-th is unknown or has expired
-- Writes   nothing      Publishes  nothing
-- Repeat   see record.lua
function operations.missing(...)
  for i, id in ipairs({ ... }) do
    if not expiry_of(id) then
      return i
    end
  end
  return 0
end
