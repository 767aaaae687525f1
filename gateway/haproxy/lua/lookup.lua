-- Finds the rule of a request from its request line and host. This is the converter `route`.
--
-- If those determine what happens, the result becomes a shortcut. Otherwise its slot is "serve",
-- and requests.lua takes over.

local balancing = require("balancing")
local client_certificates = require("client_certificates")
local index = require("index")
local matching = require("matching")
local result = require("result")
local rewriting = require("rewriting")
local shortcuts = require("shortcuts")
local tracing = require("tracing")
local uri = require("uri")

local lookup = {}

-- The variable txn.request: the frontend's port, the scheme and the port that the client used, the
-- method, the server name, the host, the trace headers and the path. No field has a newline.
local SUMMARY = "^(%d+)\n(%a*):(%d*)\n" .. ("([^\n]*)\n"):rep(5) .. "$"
local REDIRECT_STATUSES = { [301] = true, [302] = true, [303] = true, [307] = true, [308] = true }
local UNKNOWN_RULE = { route = { target = "" } }

-- Return the fields of txn.request. An invalid host or path is nil.
function lookup.parse(summary)
  local own_port, scheme, port, method, server_name, host, traces, raw_path = summary:match(SUMMARY)
  local path, forwarded_path = uri.path(raw_path)
  return {
    frontend = index.frontends[own_port],
    scheme = scheme,
    port = tonumber(port),
    method = method,
    server_name = server_name,
    host = uri.host(host),
    trace = tracing.identify(traces),
    raw_path = raw_path,
    path = path,
    forwarded_path = forwarded_path,
  }
end

-- Return the ACME challenge that a request asks for, or nil.
function lookup.challenge(request)
  local frontend, host, path = request.frontend, request.host, request.path
  local by_token = not frontend.tls and index.challenges[host]
  local list = by_token and by_token[path:match("^/%.well%-known/acme%-challenge/(.*)$")]
  if list then
    for _, challenge in ipairs(list) do
      for _, key in ipairs(challenge.frontends or {}) do
        if key == frontend.key then
          return challenge
        end
      end
    end
  end
end

-- Return what `matching.select` does, and set `request.rule`.
function lookup.match(request)
  local match, bytes_read = matching.select(
    request.frontend,
    request.server_name,
    request.host,
    request.path,
    request.method,
    request.headers and request
  )
  request.rule = type(match) == "table" and match.rule
    or match == matching.NEEDS_HEADERS and UNKNOWN_RULE
  return match, bytes_read
end

-- These two return a result or nil, and whether the next such request would get the same.
local function redirect(policy, request)
  local status = policy.status or 302
  if REDIRECT_STATUSES[status] and not (policy.path or policy.location or policy.drops_query) then
    local origin = rewriting.origin(policy, request)
    return result.format(request, "redirect" .. status, request.rule.route.target, origin), true
  end
end

local function forward(rule, request)
  local weighted = balancing.by_weight(rule)
  local backend = weighted and index.backends[weighted.key]
  if backend and backend.servers and not backend.starting then
    local route = result.format(request, balancing.slot(backend), weighted.target)
    return route, not (rule.backends[2] or backend.split)
  elseif weighted and rule.backends[2] then
    balancing.put_back(rule, weighted)
  end
end

local function decide(rule, request)
  if client_certificates.validation_of(request.frontend, request.host) then
    return nil
  elseif rule.redirect_to_https and request.scheme == "http" then
    return redirect(rewriting.TO_HTTPS, request)
  elseif rule.redirect then
    return redirect(rule.redirect, request)
  end
  return forward(rule, request)
end

-- Return txn.route for a value of txn.request.
function lookup.route(summary)
  local request = lookup.parse(summary)
  local path = request.path
  if not (request.frontend and request.host and path) or lookup.challenge(request) then
    return result.format(request, "serve", "")
  end
  local _, bytes_read = lookup.match(request)
  local rule, route, is_stable = request.rule, nil, false
  if rule and rule.plain and request.forwarded_path == request.raw_path then
    route, is_stable = decide(rule, request)
  elseif rule and not rule.plain then
    is_stable = true
  end
  route = route or result.format(request, "serve", rule and rule.route.target or "")
  if is_stable and request.trace == "" and uri.is_simple(request.raw_path) then
    local bytes_unread = math.max(#path + 1 - bytes_read, 0) -- With the final newline.
    shortcuts.add(summary:sub(1, #summary - bytes_unread), route)
  end
  return route
end

return lookup
