// The configuration for basic authentication (RFC 7617). HAProxy only reads users from its configuration, and a check of a
// password blocks its thread. So it remembers right passwords, and limits the time that it spends on wrong ones.
import type { RouteUser } from "#proto/gen/route_view.ts";
import { APR1, checkingMs } from "#proto/model/password-hash.ts";
import { answer, found, inFolder, ofRoute } from "./syntax.ts";

/** By the digest of their secret's id. */
export type UserLists = Readonly<Record<string, readonly RouteUser[]>>;

/** The time that wrong passwords for one list may take in 10 s. One client gets half of it. */
const GUESSING_MS = 2_000;

export const APR1_FILE = "apr1.lua";

/** htpasswd's default hash, which the system's crypt(3) lacks. It is MD5-crypt with another prefix. */
export const APR1_SCRIPT: string = `
local DIGITS = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
local ORDER = { { 1, 7, 13 }, { 2, 8, 14 }, { 3, 9, 15 }, { 4, 10, 16 }, { 5, 11, 6 }, { 12 } }

core.register_fetches("apr1", function(txn, salt)
  local password = txn.sf:http_auth_pass()
  if #password > 256 then return "" end
  local function md5(text) return txn.c:digest(text, "md5") end
  local text = password .. "$apr1$" .. salt .. md5(password .. salt .. password):rep(16):sub(1, #password)
  local bits = #password
  while bits > 0 do
    text = text .. (bits & 1 == 1 and "\\0" or password:sub(1, 1))
    bits = bits >> 1
  end
  local sum = md5(text)
  for round = 0, 999 do
    local middle = (round % 3 > 0 and salt or "") .. (round % 7 > 0 and password or "")
    sum = md5(round % 2 == 1 and password .. middle .. sum or sum .. middle .. password)
  end
  local encoded = ""
  for _, positions in ipairs(ORDER) do
    local value = 0
    for _, position in ipairs(positions) do value = value << 8 | sum:byte(position) end
    for digit = 0, #positions do
      local index = (value >> 6 * digit & 63) + 1
      encoded = encoded .. DIGITS:sub(index, index)
    end
  end
  return encoded
end)
`;

/** Text of users, which stays text because each byte is escaped. */
const escaped = (text: string): string => Buffer.from(text).toString("hex").replace(/../g, "\\x$&");

const isApr1 = ({ hash }: RouteUser): boolean => APR1.test(hash);

/** Leaves out hashes that managers would refuse, since they could be syntax, and lists that then have no user. */
const usable = (lists: UserLists): [string, RouteUser[]][] =>
  Object.entries(lists)
    .map(([id, users]): [string, RouteUser[]] => [id, users.filter(({ name, hash }) => name && checkingMs(hash))])
    .filter(([, users]) => users.length > 0);

/** For the section "global". */
export const authScripts = (lists: UserLists): string =>
  Object.values(lists).flat().some(isApr1) ? `lua-load-per-thread ${inFolder(APR1_FILE)}` : "";

export const authSections = (lists: UserLists): string => `
backend logins from common
  stick-table type string len 80 size 100k expire 24h

backend guesses from common
  stick-table type string len 80 size 100k expire 20s store http_req_rate(10s)
${usable(lists)
  .flatMap(([id, users]) => [
    `\nuserlist ${id}`,
    ...users.filter((user) => !isApr1(user)).map(({ name, hash }) => `  user ${escaped(name)} password '${hash}'`),
  ])
  .join("\n")}`;

const isList = (id: string): string => `{ var(txn.users) -m str ${id} }`;

const limit = ([id, users]: [string, RouteUser[]]): string => {
  const slowest = Math.max(...users.map(({ hash }) => checkingMs(hash)!));
  return `http-request set-var(txn.limit) int(${Math.ceil(GUESSING_MS / slowest)}) if ${isList(id)}`;
};

const checks = ([id, users]: [string, RouteUser[]]): string[] => {
  const ofApr1 = users.filter(isApr1).map(({ name, hash }) => {
    const [, salt, sum] = APR1.exec(hash)!;
    return `{ http_auth_user,hex -i -m str ${Buffer.from(name).toString("hex")} } { lua.apr1(${salt}) -m str ${sum} }`;
  });
  return [`{ http_auth(${id}) }`, ...ofApr1].map(
    (condition) => `http-request set-var(txn.valid) int(1) if ${isList(id)} ${condition}`,
  );
};

const ASK = `${answer(401, "401: this route needs a name and a password.")} hdr www-authenticate 'Basic realm="%[var(txn.host)]", charset="UTF-8"'`;

const isOverLimit = (key: string, factor: number): string =>
  `{ var(${key}),table_http_req_rate(guesses),mul(${factor}),sub(txn.limit) ge 0 }`;

/** The last rules for a route with users. @param client the sample with the client's address */
export const authRules = (lists: UserLists, client: string): string => `
  http-request set-var(txn.users) ${ofRoute("users")}
  ${usable(lists).map(limit).join("\n  ")}
  http-request return ${answer(503, "503: this node does not have the users of this route. See tsctl status.")} unless ${found("var(txn.limit)")}
  http-request return ${ASK} unless { req.fhdr_cnt(authorization) eq 1 }
  http-request set-var(txn.login) req.fhdr(authorization),concat(:,txn.users),sha2,hex
  http-request allow if { var(txn.login),in_table(logins) }
  http-request set-var-fmt(txn.guesser) %[var(txn.users)]:%[${client},ipmask(32,64)]
  http-request return ${answer(429, "429: too many wrong passwords. Try again in 10 seconds.")} hdr retry-after 10 if ${isOverLimit("txn.users", 1)} || ${isOverLimit("txn.guesser", 2)}
  ${usable(lists).flatMap(checks).join("\n  ")}
  http-request track-sc1 var(txn.login) table logins if ${found("var(txn.valid)")}
  http-request allow if ${found("var(txn.valid)")}
  http-request track-sc1 var(txn.users) table guesses
  http-request track-sc2 var(txn.guesser) table guesses
  http-request return ${ASK}`;
