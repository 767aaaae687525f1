-- Finds the client behind trusted proxies, and notices the redirect loops that others cause.

local addresses = require("addresses")
local index = require("index")
local now = require("clock")
local uri = require("uri")

local proxies = {}

local HOPS_MAX = 16
local LOOPS_MAX = 32
local LOOP_MEMORY_S = 300
local DEFAULT_PORTS = { http = "80", https = "443" }
local VENDOR_HEADERS = { ["cf-connecting-ip"] = true, ["true-client-ip"] = true }

local loops, loop_count = {}, 0 -- By route key.

-- Return the comma-separated elements of a header's lines. Quotes have no meaning here, or a
-- client could hide the element that a proxy appends.
local function elements(lines)
  local list = {}
  for element in (lines and table.concat(lines, ",", 0, #lines) or ""):gmatch("[^,%s]+") do
    list[#list + 1] = element
  end
  return list
end

-- Return the last address in a chain that is not a trusted proxy, and how many elements follow it.
local function find_client(chain)
  local client, hops = nil, 0
  for i = #chain, math.max(#chain - HOPS_MAX + 1, 1), -1 do
    local text = addresses.without_port(chain[i])
    local address = addresses.pack(text)
    if address then
      client, hops = text, #chain - i
    end
    if not addresses.is_among(address, index.settings.trusted_sources) then
      break
    end
  end
  return client, hops
end

-- Set txn.client, txn.scheme and txn.port to what a trusted proxy says about a request.
function proxies.identify(txn)
  local headers, peer = txn.http:req_get_headers(), addresses.pack(txn.sf:src())
  local is_trusted = addresses.is_among(peer, index.settings.trusted_sources)
  for name in pairs(headers) do
    -- Even a trusted proxy passes on a client's spelling with "_".
    if VENDOR_HEADERS[name:gsub("_", "-")] and not (is_trusted and VENDOR_HEADERS[name]) then
      txn.http:req_del_header(name)
    end
  end
  if not is_trusted then
    return
  end
  local client, hops = find_client(elements(headers["x-forwarded-for"]))
  if client then
    txn:set_var("txn.client", client)
  end
  local schemes = elements(headers["x-forwarded-proto"])
  local scheme = (schemes[math.max(#schemes - hops, 1)] or ""):lower()
  scheme = scheme:gsub("^ws", "http") -- Traefik says ws or wss for a WebSocket.
  if DEFAULT_PORTS[scheme] then
    -- Many proxies pass on a client's own X-Forwarded-Host and -Port, so those prove nothing.
    local port = headers.host and headers.host[0]:match(":(%d%d?%d?%d?%d?)$")
    txn:set_var("txn.scheme", scheme)
    txn:set_var("txn.port", port or DEFAULT_PORTS[scheme])
  end
end

-- Return "yes" if a connection from an address may begin with a PROXY protocol header.
function proxies.may_send_header(text)
  local ranges = index.settings.proxy_protocol_sources
  return addresses.is_among(addresses.pack(text), ranges) and "yes" or "no"
end

-- Remember a request that is redirected to https, if its sender says that it used https already.
function proxies.note_redirect(route, txn)
  local claimed = txn:get_var("txn.claimed_scheme")
  if claimed == "https" and not txn:get_var("txn.scheme") then
    if not loops[route.key] and loop_count < LOOPS_MAX then
      loops[route.key] = { address = txn.sf:src(), time = now(), settings = index.settings }
      loop_count = loop_count + 1
    end
  end
end

-- Return the lines "ROUTE_KEY ADDRESS" for the recent loops under the present settings.
function proxies.report_loops()
  local lines = {}
  for key, loop in pairs(loops) do
    if loop.settings == index.settings and now() < loop.time + LOOP_MEMORY_S then
      lines[#lines + 1] = uri.encode(key) .. " " .. loop.address
    else
      loops[key], loop_count = nil, loop_count - 1
    end
  end
  return lines
end

return proxies
