-- Enforces what a handshake has found out about a client's certificate, and tells the backend.
--
-- The variable txn.certificate is "ID|ERRORS|INTERMEDIATES|SUBJECT|ISSUER|CERTIFICATE", with the
-- last three in base64. ID identifies the ClientValidation that the server name has selected.

local index = require("index")
local matching = require("matching")
local uri = require("uri")

local client_certificates = {}

local FIELDS = "^" .. ("([^|]*)|"):rep(5) .. "([^|]*)$"
local NO_ERRORS = "0,0,0"
local NONE = {}

-- Return the ID of the ClientValidation that a request's host needs, or nil.
function client_certificates.validation_of(frontend, host)
  local tls_host = frontend.tls and matching.by_host(index.tls_hosts, frontend, host)
  return tls_host and tls_host.validation_id
end

local function presented(txn, validation_id, policy)
  local id, errors, intermediates, subject, issuer, encoded =
    (txn:get_var("txn.certificate") or ""):match(FIELDS)
  if id ~= validation_id or encoded == "" then
    return nil
  end
  local depth = policy ~= NONE and (tonumber(intermediates) or math.huge) or 0
  return {
    is_valid = errors == NO_ERRORS and depth <= (policy.intermediates_max or 0),
    subject = txn.sc:b64dec(subject),
    issuer = txn.sc:b64dec(issuer),
    encoded = encoded,
  }
end

local function enforce(policy, certificate, request)
  local is_missing = not certificate and not policy.accepts_missing
  if is_missing or certificate and not (certificate.is_valid or policy.accepts_invalid) then
    if policy.error_url then
      request:reply(302, { location = { uri.sanitize(policy.error_url) } })
    end
    local problem = is_missing and "is required" or "is not valid"
    request:reply(400, nil, "400 Bad Request: the client certificate " .. problem .. "\n")
  end
  local matches = certificate and policy.regex and policy.regex:exec(certificate.subject)
  if policy.subject and not matches then
    request:reply(403)
  end
end

local function set_header(request, name, value)
  request.txn.http:req_set_header(name, value)
  request.headers[name] = { [0] = value } -- For an authentication server.
end

local function pem(encoded)
  local lines = { "-----BEGIN CERTIFICATE-----" }
  for start = 1, #encoded, 64 do
    lines[#lines + 1] = encoded:sub(start, start + 63)
  end
  return table.concat(lines, "\n") .. "\n-----END CERTIFICATE-----\n"
end

-- Respond unless a request has the certificate that its host and its rule require.
function client_certificates.check(rule, request)
  local txn, policy = request.txn, rule.client_authentication or NONE
  local id = client_certificates.validation_of(request.frontend, request.host)
  if id and id ~= (txn:get_var("txn.certificate") or ""):match("^%d+") then
    request:reply(421)
  elseif not id and policy == NONE then
    return
  end
  local certificate = presented(txn, policy.validation_id or id or "", policy)
  if policy ~= NONE then
    enforce(policy, certificate, request)
  end
  if not certificate then
    return set_header(request, "ssl-client-verify", "NONE")
  end
  set_header(request, "ssl-client-verify", certificate.is_valid and "SUCCESS" or "FAILED:untrusted")
  set_header(request, "ssl-client-subject-dn", certificate.subject)
  set_header(request, "ssl-client-issuer-dn", certificate.issuer)
  if policy == NONE or policy.passes_certificate then
    set_header(request, "ssl-client-cert", uri.encode_component(pem(certificate.encoded)))
  end
end

return client_certificates
