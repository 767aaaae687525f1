-- Decides by the server name what happens to a TLS connection.
--
-- The result is the variable txn.route, as in result.lua. Without it, the connection is closed.

local balancing = require("balancing")
local holding = require("holding")
local index = require("index")
local matching = require("matching")
local uri = require("uri")

local tls = {}

local function find_host(port, server_name)
  local frontend, name = index.frontends[port], (server_name or ""):lower()
  -- The name goes into the request log, so it must be a valid host.
  if frontend and uri.host(name) then
    return matching.by_host(index.tls_hosts, frontend, name), name, frontend
  end
end

local function forward(txn, host, name)
  local weighted = host and balancing.by_weight(host)
  local backend = weighted and weighted.key and holding.wait_for(txn, weighted.key)
  if backend then
    local slot = balancing.slot(backend)
    txn:set_var("txn.route", ("|%s|%s|%s|"):format(slot, weighted.target, name))
  end
end

-- Pass a connection through, or send it to one of the frontends that terminate TLS.
function tls.select_host(txn, port)
  local host, name, frontend = find_host(port, txn.f:req_ssl_sni())
  if host and not host.terminates then
    forward(txn, host, name)
  elseif host and host.validation_id then
    txn:set_var("txn.route", ("|https%s%05d|||"):format(host.validation_id, tonumber(port)))
  elseif host and host.forwards_tcp then
    txn:set_var("txn.route", "|decrypt" .. port .. "|||")
  elseif host or frontend and frontend.ingress then
    txn:set_var("txn.route", "|https" .. port .. "|||")
  end
end

-- Choose the backend for the decrypted bytes of a connection.
function tls.forward_decrypted(txn, port)
  local host, name = find_host(port, txn.f:ssl_fc_sni())
  forward(txn, host and host.forwards_tcp and host, name)
end

-- Choose the backend for a connection to a TCP frontend, without waiting for its first bytes.
function tls.forward_tcp(txn, port)
  forward(txn, find_host(port, ""), "-")
end

return tls
