-- HAProxy embeds Lua 5.3 or newer, and wrk embeds LuaJIT. Each has its own global variables.
files["gateway"] = { std = "lua53", read_globals = { "act", "core", "filter", "Regex" } }
files["bench"] = { std = "luajit", globals = { "wrk", "init", "request", "done" } }
