-- eval.lua: do nothing. It is always sent with EVAL, which otherwise runs only if the server lacks a script.
--
-- KEYS[1]  probe  selects the server; it isn't accessed
-- ARGV     none
--
-- Returns  1
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it changes nothing
return 1
