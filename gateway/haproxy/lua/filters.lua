-- The entry points that each thread loads into a Lua state of its own, without the routing table.
--
-- HAProxy 2.6 crashes if threads share a filter's state (its issue 2467). It also gives a stream
-- only one state, so these run in stages that call nothing from main.lua.

local BodyCounter = require("body_counter")
local Collector = require("collector")
local backend_names = require("backend_names")
local copies = require("copies")

local function without_arguments(class)
  return class
end

core.register_filter("count_body", BodyCounter, without_arguments)
core.register_filter("collect_body", Collector, without_arguments)
core.register_filter("copy_request", copies.Copier, without_arguments)
core.register_filter("await_verification", backend_names.Gate, without_arguments)
core.register_action("verify_backend", { "tcp-res" }, backend_names.verify)
