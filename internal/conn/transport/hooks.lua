-- hooks.lua: do nothing. It shows whether the hooks of a cluster client change keys.
--
-- KEYS[1]  key  not used
-- ARGV[1]  ''   see writeCounter
--
-- Returns  1
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it does nothing
return 1
