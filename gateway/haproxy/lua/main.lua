-- The router's entry points, as haproxy.cfg and the agent call them.
--
-- A request that has no shortcut goes through the converter `route`, which is cheap but sees only
-- the request line and the host. It hands all other work to the action `serve`.

local admin = require("admin")
local der = require("der")
local lookup = require("lookup")
local proxies = require("proxies")
local requests = require("requests")
local tls = require("tls")
local unanswered = require("unanswered")

admin.load("table.data")

core.register_cli({ "holdfast" }, "holdfast: used by the gateway's agent", admin.command)
core.register_converters("route", lookup.route)
core.register_fetches("error_page", requests.error_page)
core.register_action("serve", { "http-req" }, requests.serve)
core.register_action("respond", { "http-res" }, requests.respond)
core.register_action("reply_unanswered", { "tcp-res" }, unanswered.reply)
core.register_action("discard_response", { "http-res" }, unanswered.discard)
core.register_action("await_event", { "tcp-res" }, unanswered.await_event)
core.register_action("identify_client", { "http-req" }, proxies.identify)
core.register_converters("may_send_proxy_header", proxies.may_send_header)
core.register_fetches("count_intermediates", der.count_intermediates)
core.register_action("select_tls_host", { "tcp-req" }, tls.select_host, 1)
core.register_action("forward_decrypted", { "tcp-req" }, tls.forward_decrypted, 1)
core.register_action("forward_tcp", { "tcp-req" }, tls.forward_tcp, 1)
