-- undo.lua: undo an unreplicated grant, unless a failover has lost that grant.
--
-- The record shows only that this server has run the client's previous command. So until the undos are done, every
-- command starts with recall, whose result carries that knowledge into the next record.
--
-- KEYS     see record.lua
-- ARGV     recall: the sequence numbers of the commands whose grants await an undo, separated by commas
--          undo_if_recorded: one of those numbers; then the name of an operation, and its arguments
--
-- Returns  recall: '0:ran,', followed by each of the numbers that this server has run, and a comma after each
--          undo_if_recorded: the result of the operation; 'unrecorded' if this server hasn't run that command
-- Writes   what the operation writes      Publishes  what it publishes
-- Repeat   see record.lua. recall needs no deadline, because it changes nothing
function operations.recall(cmd, seqs)
  local last = string.match(recorded or '', '^%d+')
  local earlier = string.match(recorded or '', '^%d+ 0:ran([0-9,]+)') or ''
  cmd.has_run = {}
  local result = '0:ran,'
  for seq in string.gmatch(seqs, '%d+') do
    if seq == last or string.find(earlier, ',' .. seq .. ',', 1, true) then
      cmd.has_run[seq], result = true, result .. seq .. ','
    end
  end
  return result
end

function operations.undo_if_recorded(cmd, seq, ...)
  if not (cmd.has_run and cmd.has_run[seq]) then
    return 'unrecorded'
  end
  return cmd:run(...)
end
