// Faults that only real traffic shows, WebSockets, and servers that the probes themselves could overload.

import { eventually } from "#test-cluster/e2e/fixture.ts";
import { type Change, command, server } from "#test-cluster/faults/planted/changes.ts";
import {
  after,
  answering,
  routed,
  nginx as routedNginx,
  SHOP,
  visit,
} from "#test-cluster/faults/planted/rows/routes.ts";
import { CLIENT, type Expected, type Row, row, socat, using } from "#test-cluster/faults/planted/rows/row.ts";
import { nginx } from "#test-cluster/faults/planted/rows/serving.ts";
import { ask, runIn, WEB } from "#test-cluster/faults/planted/site.ts";

const ON_FRONT = "shop.test:80/https --network n_front";
const CURL = "curl -fsk -m 5 --resolve shop.test:443:$NODE1";
const WARNED = "warning at traffic";

/** The container `srv`, which runs a script for each connection. */
const scripted = (script: string, port: number): Change =>
  server(`cat >/tmp/h <<'END'\n${script}\nEND\nexec socat TCP-LISTEN:${port},fork,reuseaddr EXEC:'sh /tmp/h'`);

/** Prints the head of an answer, as a server of WebSockets would. `cases` come first, and may set the status `s`. */
const upgrading = (cases = ""): string =>
  `h=$(while read l && [ \${#l} -gt 1 ]; do echo "$l"; done | tr A-Z a-z); case $h in ${cases} *'upgrade: websocket'*) s=101;; *) s=426;; esac; ` +
  `printf 'HTTP/1.1 %s X\\r\\n' $s; [ $s != 101 ] || printf 'Connection: Upgrade\\r\\nUpgrade: websocket\\r\\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\\r\\n'`;
const SOCKETS = scripted(`${upgrading()}; printf '\\r\\n'; sleep 0.1`, 80);

/** A function, because rows from outside append flags of curl. */
const opens = (curl: string): string =>
  `f() { ${curl} -i --http1.1 -H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==' "$@" | grep -q ' 101 '; }; f`;

const socket = (name: string, changes: readonly Change[], ...expected: Expected): Row => ({
  ...visit(name, SHOP, changes, ...expected),
  path: "outside wss://shop.test/",
  request: opens(`${CURL} -H 'Origin: https://shop.test' ${SHOP}`),
});

const passing = (directives = ""): Change =>
  routedNginx(`location / { proxy_pass http://srv; ${directives} }`, ON_FRONT);

const replaced: Change = (site) => {
  ask(site, "service", "update", "--force", "api");
  return () => {};
};

/** Sends the row's request beforehand, and waits until the agent has read the proxy's line about this page. */
const logged = (page: string, request: string, plain: Row): Row => {
  const send: Change = async (site) => {
    runIn(site, "router", `${request} --noproxy '*' || :`);
    await eventually(`${page} is logged`, 10_000, () => ask(site, "route", "logs").includes(page));
    return () => {};
  };
  return { ...plain, request, changes: [...plain.changes, send] };
};

const login = (name: string, script: string, ...expected: Expected): Row =>
  using(
    "echo ann | socat - TCP:srv:5432 | grep -q welcome",
    row(name, `${CLIENT} srv:5432`, [scripted(script, 5432)], ...expected),
  );

export const TRAFFIC_ROWS: readonly Row[] = [
  using(opens("curl -s -m 5 srv"), row("healthy: a WebSocket", `${CLIENT} ws://srv/`, [SOCKETS])),
  using(
    opens("curl -s -m 5 web"),
    row("a page in place of a WebSocket", `${CLIENT} ws://web/`, [], "no_upgrade in n_web.1", /200/),
  ),
  after(
    SOCKETS,
    socket("healthy with a WebSocket behind nginx", [
      passing("proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;"),
    ]),
  ),
  after(SOCKETS, socket("an nginx that drops the header Upgrade", [passing()], "no_upgrade in svc.1", /426.*Upgrade/)),
  socket("a WebSocket for another origin", [answering(upgrading("*origin:*) s=403;;"))], "origin_rejected in svc.1"),
  visit(
    "a server that binds its host name",
    SHOP,
    [routed(socat("TCP-LISTEN:80,bind=$HOSTNAME"), ON_FRONT)],
    "wrong_address in svc.1",
    /HOSTNAME=0\.0\.0\.0/,
  ),
  visit("healthy with the variable HOSTNAME", SHOP, [
    routed(socat("TCP-LISTEN:80,bind=$HOSTNAME"), `${ON_FRONT} -e HOSTNAME=0.0.0.0`),
  ]),
  after(
    command(`service create --name api --network n_front --endpoint-mode dnsrr ${WEB}`, "service rm api"),
    visit(
      "an nginx with the address of a replaced task",
      SHOP,
      [routedNginx("location / { proxy_pass http://api; proxy_connect_timeout 1s; }", ON_FRONT), replaced],
      "http_error in svc.1",
      /addresses change when tasks are replaced/,
    ),
  ),
  logged(
    "/upload",
    `${CURL} -d 123456789 ${SHOP}upload`,
    visit(
      "an upload that is too large",
      SHOP,
      [routedNginx("client_max_body_size 5; location / { return 200; }")],
      WARNED,
      /POST \/upload.*413.*too large body/,
    ),
  ),
  logged(
    "/main.js",
    `${CURL} ${SHOP}app/ ${SHOP}main.js`,
    visit(
      "a script outside of the route's path",
      `${SHOP}app/`,
      [routedNginx("return 200;", "shop.test/app:80/https")],
      WARNED,
      /main\.js.*no route/,
    ),
  ),
  logged(
    "/wp-login.php",
    `${CURL} ${SHOP}wp-login.php ${SHOP}`,
    visit("healthy after a scanner", SHOP, [routedNginx("location = / { return 200; } location / { return 404; }")]),
  ),
  using(
    "curl -fs -d a srv/pay",
    row(
      "a POST that fails in an access log",
      `${CLIENT} srv:80`,
      [nginx("access_log /dev/stdout; if ($request_method = POST) { return 500; } return 200;")],
      WARNED,
      /POST \/pay.*500/,
    ),
  ),
  login(
    "a server that has complained about the client",
    'read user && echo "ERROR: no entry for host $SOCAT_PEERADDR" >&2; :',
    WARNED,
    /no entry for host 10\.77/,
  ),
  login(
    "healthy: a complaint about another client",
    'read user && echo "FATAL: no entry for host 192.0.2.9" >&2 && echo welcome; :',
  ),
  login(
    "a greeting that turns the client away",
    "echo DENIED in protected mode",
    "warning at serving",
    /protected mode/,
  ),
];
