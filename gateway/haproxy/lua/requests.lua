-- Takes an HTTP request through the steps of its rule, if lookup.lua could not decide by itself.

local Request = require("request")
local addresses = require("addresses")
local authentication = require("authentication")
local balancing = require("balancing")
local client_certificates = require("client_certificates")
local cors = require("cors")
local holding = require("holding")
local limits = require("limits")
local lookup = require("lookup")
local mirrors = require("mirrors")
local pages = require("pages")
local patterns = require("patterns")
local proxies = require("proxies")
local rewriting = require("rewriting")
local uri = require("uri")

local requests = {}

local RELAYED_HEADERS = { "host", "x-real-ip", "x-forwarded-proto", "x-forwarded-port" }
local NONE = {}

local function remove_header(headers, name)
  headers[name] = nil
end

local function add_header(headers, name, value)
  headers[name] = headers[name] or {}
  table.insert(headers[name], value)
end

local function redirect(policy, match, request)
  local headers = { location = { rewriting.location(policy, match, request) } }
  if policy.scheme == "https" and request.scheme == "http" and not policy.hostname then
    proxies.note_redirect(match.rule.route, request.txn)
  end
  rewriting.headers(match.rule.response_headers, headers, remove_header, add_header)
  request:reply(policy.status or 302, headers)
end

-- An expression that cannot be evaluated must not let a denied path through.
local function check_paths(rule, request)
  for _, response in ipairs(rule.path_responses or NONE) do
    local matches = response.regex and patterns.path_matches(response.regex, request.path)
    if matches == nil then
      request:reply(response.regex and 400 or 503)
    elseif matches and response.status then
      request:reply(response.status)
    elseif matches then
      redirect(response.redirect, response, request)
    end
  end
end

-- Take the steps that may answer a request without a backend.
local function admit(match, request)
  local rule = match.rule
  limits.check_source(rule, request)
  if rule.redirect_to_https and request.scheme == "http" then
    redirect(rewriting.TO_HTTPS, match, request)
  end
  limits.check_headers(request)
  limits.check_maintenance(rule, request)
  client_certificates.check(rule, request)
  check_paths(rule, request)
  limits.check_rate(rule, request)
  limits.check_body(rule, request)
  if rule.cors then
    cors.check(rule.cors, request)
  end
  if rule.basic_authentication then
    authentication.check_basic(rule.basic_authentication, request)
  end
  if rule.external_authentication then
    authentication.check_external(rule.external_authentication, request)
  end
  if rule.status then
    request:reply(rule.status)
  elseif rule.redirect then
    redirect(rule.redirect, match, request)
  end
end

local function rewrite(match, weighted, request)
  local rule, txn, http = match.rule, request.txn, request.txn.http
  local change = rule.rewrite or NONE
  local path = change.path and rewriting.path(change.path, match, request) or request.forwarded_path
  if path ~= request.raw_path then
    txn:set_var("txn.new_target", request:target(path))
  end
  if change.hostname then
    txn:set_var("txn.new_host", uri.sanitize(change.hostname))
  end
  rewriting.headers(rule.request_headers, http, http.req_del_header, http.req_add_header)
  rewriting.headers(weighted.request_headers, http, http.req_del_header, http.req_add_header)
end

local function forward(match, request)
  local rule, txn = match.rule, request.txn
  local weighted, server = balancing.choose(rule, request)
  if not (weighted and weighted.key) then
    request:reply(500)
  end
  request:set_route("", weighted.target)
  local backend = holding.wait_for(txn, weighted.key)
  if holding.is_stopping(txn) then
    -- The next worker believes these, and an authentication server may have replaced them.
    for _, name in ipairs(RELAYED_HEADERS) do
      txn.http:req_set_header(name, request.headers[name] and request.headers[name][0] or "")
    end
    return request:set_route("relay" .. request.frontend.port, "")
  elseif not backend then
    request:reply(503)
  end
  rewrite(match, weighted, request)
  request:set_route(balancing.slot(backend, server), weighted.target)
  if rule.mirrors then
    mirrors.choose(rule, weighted, request)
  end
  if request.body_bytes_max then
    txn:set_var("txn.body_bytes_max", request.body_bytes_max)
    txn:set_var("txn.next_stage", "counter")
  end
  if server then
    txn:set_var("txn.server", server)
  end
  local sets_cookies = rule.affinity or request.auth_cookies
  if rule.response_headers or weighted.response_headers or rule.cors or sets_cookies then
    txn:set_priv({
      rule = rule,
      weighted = weighted,
      server = server,
      cors = request.cors_headers,
      auth_cookies = request.auth_cookies,
      is_secure = request.scheme == "https",
    })
    txn:set_var("txn.respond", 1)
  end
end

-- Load balancers send the node's address as the host, or no host.
local function is_health_check(request)
  local host = addresses.without_port(request.host)
  return request.path == "/healthz" and (host == "" or addresses.pack(host) ~= nil)
end

-- Route any request, or respond to it.
function requests.serve(txn)
  local request = Request.new(txn, lookup.parse(txn:get_var("txn.request")))
  request:set_route("", "")
  if not (request.host and request.path) then
    request:reply(400)
  elseif not request.frontend then
    request:reply(404)
  end
  local challenge = lookup.challenge(request)
  if challenge then
    request:reply(200, nil, challenge.key_authorization or "")
  end
  local match = lookup.match(request)
  if match == 404 and is_health_check(request) then
    request:reply(200, nil, "ok\n")
  elseif type(match) == "number" then
    request:reply(match)
  end
  request:set_route("", match.rule.route.target)
  admit(match, request)
  forward(match, request)
end

-- Return the body of an error that HAProxy itself sends, and set txn.page_type.
function requests.error_page(txn, status)
  local summary = txn:get_var("txn.request")
  if summary and not txn:get_var("txn.route") then
    txn:set_var("txn.route", lookup.route(summary)) -- The route's log must have the request.
  end
  local body, content_type = pages.render(txn, tonumber(status))
  txn:set_var("txn.page_type", content_type)
  return body
end

local function affinity_cookie(affinity, server, secure)
  local path = uri.sanitize(affinity.path or "/"):gsub(";", "%%3B")
  return ("%s=%s; Path=%s%s; HttpOnly%s"):format(
    affinity.name,
    server,
    path,
    affinity.max_age_s and "; Max-Age=" .. affinity.max_age_s or "",
    secure and "; Secure" or ""
  )
end

-- Change the headers of a backend's response.
function requests.respond(txn)
  local state, http = txn:get_priv(), txn.http
  local rule, server = state.rule, txn:get_var("txn.counted_server") or txn.f:srv_name()
  for _, name in ipairs(state.cors and cors.HEADERS or NONE) do
    http:res_del_header(name)
  end
  for name, values in pairs(state.cors or NONE) do
    http:res_add_header(name, values[1])
  end
  if rule.affinity and server ~= state.server then
    http:res_add_header("set-cookie", affinity_cookie(rule.affinity, server, state.is_secure))
  end
  for _, cookie in ipairs(state.auth_cookies or NONE) do
    if txn.f:status() < 400 or rule.external_authentication.always_sets_cookies then
      http:res_add_header("set-cookie", cookie)
    end
  end
  rewriting.headers(rule.response_headers, http, http.res_del_header, http.res_add_header)
  rewriting.headers(state.weighted.response_headers, http, http.res_del_header, http.res_add_header)
end

return requests
