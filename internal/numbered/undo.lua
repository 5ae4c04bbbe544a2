-- undo.lua: run an operation that undoes a grant, unless a failover has lost that grant.
--
-- KEYS     see record.lua
-- ARGV     seq: of the command that made the grant, which is the client's previous command on this key
--          then the name of the operation, and its arguments
--
-- Returns  the result of that operation; 'unrecorded' unless seq is the last command that this server has recorded
-- Writes   what that operation writes      Publishes  what it publishes
-- Repeat   see record.lua. It needs no deadline, because it does nothing once the record is gone
function operations.undo_if_recorded(cmd, seq, ...)
  if not recorded or string.match(recorded, '^%d+') ~= seq then
    return 'unrecorded'
  end
  return cmd:run(...)
end
