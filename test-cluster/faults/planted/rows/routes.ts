// Planted faults behind and in front of routes.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { app, type Change, command, filter, listens, service } from "#test-cluster/faults/planted/changes.ts";
import { CLIENT, type Expected, type Row, row, socat, using } from "#test-cluster/faults/planted/rows/row.ts";
import { ask, OUTSIDE, runIn, TOOLS, WEB } from "#test-cluster/faults/planted/site.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

export const SHOP = "https://shop.test/";
const ON_NODE2 = "--constraint node.hostname==node2";

/** The service `svc` on node2 with a route, which runs a script. */
export const routed =
  (program: string, route = "shop.test:80/https", image = TOOLS): Change =>
  async (site) => {
    ask(
      site,
      "service",
      "create",
      "--name",
      "svc",
      ...`${ON_NODE2} -p ${route}`.split(" "),
      image,
      "sh",
      "-c",
      program,
    );
    await listens(site, "svc.1", "not src 127.0.0.11");
    return () => ask(site, "service", "rm", "svc");
  };

const web = (route = "shop.test:80/https"): Change => service(`${ON_NODE2} -p ${route} ${WEB}`);

/** nginx with these directives in its server. */
export const nginx = (settings: string, route?: string, before = ":"): Change =>
  routed(
    `${before}; echo 'user root; daemon off; events {} http { access_log off; server { ${settings} } }' >/tmp/c; exec nginx -e stderr -c /tmp/c`,
    route,
    WEB,
  );

/** nginx with TLS, and a certificate for `name` that it has signed itself. */
const withTls =
  (route?: string, settings = "", name = "svc"): Change =>
  (site) => {
    const pem = run("openssl", `req -x509 -newkey ed25519 -nodes -subj /CN=${name} -keyout - -out -`.split(" "));
    const tls = "listen 80 ssl; ssl_certificate /tmp/pem; ssl_certificate_key /tmp/pem;";
    return nginx(`${tls} ${settings}`, route, `echo '${pem}' >/tmp/pem`)(site);
  };

/** Answers each request with the head that a script prints. */
export const answering = (script: string): Change =>
  routed(
    `cat >/tmp/h <<'END'\nread line; ${script}; printf '\\r\\n'; sleep 0.1\nEND\nexec socat TCP-LISTEN:80,fork,reuseaddr EXEC:'sh /tmp/h'`,
  );

const withHeaders = (script: string): Change => answering(`printf 'HTTP/1.1 200 OK\\r\\n'; ${script}`);

const CHUNKED = "printf 'Transfer-Encoding: chunked\\r\\n'";

/** Redirects to itself until the client returns a cookie with these attributes. */
const withLogin = (attributes: string): Change =>
  nginx(
    `absolute_redirect off; if ($cookie_id) { return 200; } add_header Set-Cookie "id=1; ${attributes}"; return 302 /;`,
  );

const FLOATING = "$(echo $NODE1 | cut -d. -f1-3).200";

/** Gives the cluster a floating address. With `isBlocked`, the switch drops TCP to it. */
const floating =
  (isBlocked: boolean): Change =>
  async (site) => {
    const address = site.node("node1").ipv4.replace(/\d+$/, "200");
    ask(site, "cluster", "update", "--floating-address", address);
    const hasIt = (node: string): boolean => runIn(site, node, `ip -o address show to ${address}`) !== "";
    await eventually("a node has the address", 10_000, () => ["node1", "node2", "node3"].some(hasIt));
    const unblock = isBlocked && (await filter("switch", "forward", `ip daddr ${address} tcp dport 443 drop`)(site));
    return async () => {
      if (unblock) await unblock();
      ask(site, "cluster", "update", "--floating-address", "none");
    };
  };

/** A node reports its proxy a moment after the first route. */
const proxiesKnown: Change = async (site) => {
  const isKnown = (node: string): boolean => !ask(site, "describe", "node", node).includes("no address on the ingress");
  await eventually("the proxies have addresses", 5_000, () => ["node1", "node2"].every(isKnown));
  return () => {};
};

/** curl asks node1, or `address`, for the URL, and follows redirects. */
export const visit = (name: string, url: string, changes: readonly Change[], ...expected: Expected): Row => {
  const { hostname } = new URL(url);
  const resolve = `--resolve ${hostname}:443:$NODE1 --resolve ${hostname}:80:$NODE1`;
  return using(
    `curl -fsLk -b /dev/null -m 2 ${resolve} '${url}'`,
    row(`route: ${name}`, `outside ${url}`, [changes[0]!, proxiesKnown, ...changes.slice(1)], ...expected),
  );
};

/** A server that may be right to answer with status 404. */
const lacksPage = (name: string, url: string, change: Change): Row =>
  visit(`healthy without the page: ${name}`, url, [change], "warning at answer", /does not get the page/);

const API = "shop.test/api:80/https";

/** For a client that asks the resolver. */
const byName = (name: string, url: string, changes: readonly Change[], ...expected: Expected): Row =>
  using(`curl -fsLk -m 2 ${url}`, row(`route: ${name}`, `${CLIENT} ${url}`, changes, ...expected));

const OPTIONS = "host=shop.test,port=80";
const PASSED = "shop.test:80/tls";
const WWW = "https://www.shop.test/";
const TO_SHOP = "host=www.shop.test,redirect=shop.test";
const ONLY_HTTP2 = "listen 80 http2; return 200;";

/** The secret `users`, with ann and her password "secret". */
const users: Change = (site) => {
  const file = join(site.layout.dir, "users");
  writeFileSync(file, `ann:${run("openssl", ["passwd", "-6", "secret"])}`);
  return command(`secret create users ${file}`, "secret rm users")(site);
};

export const after = (first: Change, plain: Row): Row => ({ ...plain, changes: [first, ...plain.changes] });

const withPassword = (name: string, url: string, change: Change, ...expected: Expected): Row => {
  const plain = visit(name, url, [change], ...expected);
  return using(`${plain.request} -u ann:secret`, after(users, plain));
};

/** Both nodes are among the proxies that must use the PROXY protocol. */
const trustedNodes: Change = (site) => {
  const flags = ["node1", "node2"].map((node) => `--trusted-proxy ${site.node(node).ipv4}`).join(" ");
  return command(`cluster update --proxy-protocol ${flags}`, "cluster update --trusted-proxy none")(site);
};

const visitor: Change = (site) => app(`--network n_front --add-host shop.test:${site.node("node1").ipv4}`)(site);

/** For a container on node1. */
const fromClient = (name: string, changes: readonly Change[], ...expected: Expected): Row =>
  using(
    `curl -fsk -m 2 ${SHOP}`,
    row(`route: ${name}`, `app ${SHOP}`, [...changes, proxiesKnown, visitor], ...expected),
  );

const OPTION_ROWS: readonly Row[] = [
  using(
    `curl -fsLk -m 2 --connect-to ::$NODE1: ${WWW}`,
    visit("option redirect, healthy", WWW, [web(`shop.test:80/https -p ${TO_SHOP}`)]),
  ),
  using(
    `curl -fsLk -m 2 --interface ${OUTSIDE.client} --connect-to ::$NODE1: ${WWW}`,
    row("route: option redirect, healthy for an allowed source", `outside:${OUTSIDE.client} ${WWW}`, [
      web(`${OPTIONS},allow-from=${OUTSIDE.client} -p ${TO_SHOP}`),
      proxiesKnown,
    ]),
  ),
  visit("option redirect to a host without a route", WWW, [web(TO_SHOP)], "no_http_route", /redirect=shop\.test/),
  using(
    `curl -fsLk -m 2 --connect-to ::$NODE1: ${WWW}`,
    visit(
      "option redirect that leads back",
      WWW,
      [web(`${TO_SHOP} -p host=shop.test,redirect=www.shop.test`)],
      "redirect_loop",
      /Correct redirect=/,
    ),
  ),
  visit("option strip_path, healthy", `${SHOP}api/a`, [
    nginx("location = /a { return 200; } location / { return 500; }", `${OPTIONS},path=/api,strip-path=true`),
  ]),
  visit("option https, healthy", SHOP, [withTls(`${OPTIONS},backend=https`, "return 200;")]),
  visit("option https to a plain port", SHOP, [web(`${OPTIONS},backend=https`)], "not_tls in svc.1", /remove backend/),
  visit(
    "option https with a list of allowed hosts",
    SHOP,
    [withTls(`${OPTIONS},backend=https`, "if ($host != localhost) { return 400; } return 200;")],
    "host_rejected in svc.1",
  ),
  visit("option h2c, healthy", SHOP, [nginx(ONLY_HTTP2, `${OPTIONS},backend=h2c`)]),
  using(
    `curl -sk -m 2 --connect-to ::$NODE1: ${SHOP}`,
    visit("option h2c, healthy with gRPC", SHOP, [nginx("listen 80 http2; return 415;", `${OPTIONS},backend=h2c`)]),
  ),
  visit("option h2c is missing", SHOP, [nginx(ONLY_HTTP2)], "not_http in svc.1", /backend=h2c/),
  visit("option h2c to HTTP 1", SHOP, [web(`${OPTIONS},backend=h2c`)], "no cause at answer", /remove backend=h2c/),
  visit(
    "option tls, healthy with a private issuer",
    SHOP,
    [withTls(PASSED, "return 200;", "shop.test")],
    "warning at certificate",
    /no public authority/,
  ),
  visit("option tls to a plain port", SHOP, [web(PASSED)], "not_tls in svc.1", /write \/https/),
  fromClient(
    "option tls for a source that is not allowed",
    [withTls(`${OPTIONS},protocol=tls,allow-from=192.0.2.0/24`, "return 200;", "shop.test")],
    "source_denied",
    /closed connection.*address of its node/,
  ),
  withPassword("option basic_auth, healthy", "http://shop.test/", web(`${OPTIONS},protocol=http,basic-auth=users`)),
  withPassword(
    "option basic_auth before status 500",
    SHOP,
    nginx("return 500;", `${OPTIONS},basic-auth=users`),
    "http_error in svc.1",
  ),
  withPassword(
    "option basic_auth in another spelling",
    `${SHOP}%61dmin`,
    web(`shop.test:80/https -p ${OPTIONS},path=/admin,basic-auth=users`),
    "path_refused",
  ),
  fromClient("option allow_from, healthy with the address of the node", [
    (site) => web(`${OPTIONS},allow-from=${site.node("node1").ipv4}`)(site),
  ]),
  after(trustedNodes, visit("option proxy-protocol, healthy for a client outside", "http://shop.test/", [web()])),
  fromClient("option proxy-protocol for a client on a trusted node", [trustedNodes, web()], "proxy_protocol", /node1/),
];

export const ROUTE_ROWS: readonly Row[] = [
  visit("healthy", SHOP, [web()]),
  visit("healthy with a redirect to HTTPS", "http://shop.test/", [web()]),
  visit("another host", "https://shpo.test/", [web()], "no_http_route", /nearest is https:\/\/shop\.test/),
  visit("another path", SHOP, [web("shop.test/api:80/https")], "no_http_route", /only for \/api/),
  visit("only plain HTTP", SHOP, [web("shop.test:80/http")], "wrong_scheme"),
  byName("a name without a record", "https://shop.example.com/", [web("shop.example.com:80/https")], "name_not_found"),
  byName(
    "a name of another server",
    "https://shop.example/",
    [web("shop.example:80/https")],
    "name_points_elsewhere",
    new RegExp(OUTSIDE.server),
  ),
  visit("a source that is not allowed", SHOP, [web("host=shop.test,port=80,allow-from=192.0.2.0/24")], "source_denied"),
  visit(
    "a firewall before a proxy",
    SHOP,
    [web(), filter("node1", "prerouting", "iifname eth0 tcp dport 443 drop")],
    "firewall_rule on node1",
  ),
  visit(
    "a firewall between a proxy and the task",
    SHOP,
    [web(), filter("node2", "input", "udp dport 4789 drop")],
    "firewall_rule on node2",
  ),
  visit("a wrong port", SHOP, [web("shop.test:81/https")], "not_listening in svc.1"),
  visit(
    "a server on the loopback address",
    SHOP,
    [routed(socat("TCP-LISTEN:80,bind=127.0.0.1"))],
    "wrong_address in svc.1",
  ),
  visit("a policy without the proxies", SHOP, [web("shop.test:80/https --allow-from n_client")], "policy_denied"),
  visit("no tasks", SHOP, [web(), command("service scale svc=0", "ps")], "no_running_task"),
  visit("a server that demands TLS with status 400", SHOP, [withTls()], "tls_expected", /backend=https/),
  visit(
    "a list of allowed hosts",
    SHOP,
    [nginx("if ($host != localhost) { return 400; } return 200;")],
    "host_rejected in svc.1",
    /shop\.test/,
  ),
  visit(
    "a server that trusts no proxy",
    SHOP,
    [nginx("if ($http_x_forwarded_for) { return 400; } return 200;")],
    "proxy_untrusted in svc.1",
  ),
  visit(
    "a server without the route's path",
    `${SHOP}api/a`,
    [nginx("location = /a { return 200; } location / { return 404; }", "shop.test/api:80/https")],
    "path_prefix in svc.1",
    /strip-path=true/,
  ),
  visit(
    "a server for the PROXY protocol",
    SHOP,
    [nginx("listen 80 proxy_protocol; return 200;")],
    "proxy_protocol in svc.1",
  ),
  visit("status 400 for everything", SHOP, [nginx("return 400;")], "http_error in svc.1"),
  visit("a folder without an index", SHOP, [nginx("root /tmp;")], "warning at answer", /403.*directory index/),
  visit(
    "a server that shares no network with its database",
    SHOP,
    [answering("socat -u /dev/null TCP:n_db:80 || printf 'HTTP/1.1 500 Error\\r\\n\\r\\nno database'")],
    "http_error in svc.1",
    /"no database".*no network in common/,
  ),
  visit(
    "a server whose own upstream refuses",
    SHOP,
    [nginx("location / { proxy_pass http://n_web:81; }", "shop.test:80/https --network n_front")],
    "http_error in svc.1",
    /no program in n_web\.1 listens on port 81/,
  ),
  visit(
    "a server that refuses clients from the internet",
    SHOP,
    [nginx('if ($http_x_forwarded_for ~ "^(198|203)") { return 403; } return 200;')],
    "proxy_untrusted in svc.1",
    /allows the client 203/,
  ),
  visit(
    "a server that minds the case of headers",
    SHOP,
    [answering("read host; case $host in Host*) s=200;; *) s=400;; esac; printf 'HTTP/1.1 %s X\\r\\n' $s")],
    "http_error",
    /lower case/,
  ),
  visit("a redirect to www without a route", SHOP, [nginx("return 301 https://www.$host/;")], "no_http_route", /www/),
  visit(
    "sessions in two replicas",
    SHOP,
    [
      nginx(
        'absolute_redirect off; if ($cookie_id = $hostname) { return 200; } add_header Set-Cookie "id=$hostname"; return 302 /;',
        "shop.test:80/https --replicas 2",
      ),
    ],
    "redirect_loop",
    /sticky=cookie/,
  ),
  visit("status 500", SHOP, [nginx("return 500;")], "http_error in svc.1"),
  visit(
    "a redirect to HTTPS by the server",
    SHOP,
    [nginx("return 301 https://$host$request_uri;")],
    "redirect_loop",
    /X-Forwarded-Proto/,
  ),
  visit("a redirect to HTTP by the server", SHOP, [nginx("return 301 http://$host$request_uri;")], "redirect_loop"),
  visit("healthy with a server that reads X-Forwarded-Proto", SHOP, [
    nginx("if ($http_x_forwarded_proto != https) { return 400; } return 200;"),
  ]),
  visit("healthy with a redirect to a page", SHOP, [
    nginx("location = / { return 302 /a; } location /a { return 200; }"),
  ]),
  visit("a redirect to the server's port", SHOP, [nginx("return 302 http://$host:8001/;")], "redirect", /8001/),
  visit("a redirect to an inner name", SHOP, [nginx("return 302 http://socket/;")], "redirect", /client outside/),
  visit(
    "a redirect out of the route's path",
    `${SHOP}api/`,
    [nginx("return 302 /login;", "shop.test/api:80/https")],
    "no_http_route",
    /login/,
  ),
  visit(
    "large headers",
    SHOP,
    [withHeaders("printf 'Set-Cookie: a=%035000d\\r\\n' 1")],
    "headers_rejected in svc.1",
    /bytes/,
  ),
  visit(
    "two transfer encodings",
    SHOP,
    [withHeaders("printf 'Transfer-Encoding: chunked\\r\\n%.0s' 1 2")],
    "headers_rejected in svc.1",
    /Transfer-Encoding/,
  ),
  visit(
    "a space in the name of a header",
    SHOP,
    [withHeaders("printf 'My Name: x\\r\\n'")],
    "headers_rejected in svc.1",
    /My Name/,
  ),
  visit("a body that is cut short", SHOP, [withHeaders("printf 'Content-Length: 9\\r\\n'")], "body_truncated in svc.1"),
  using(
    `curl -fsk --http1.1 -m 2 --resolve shop.test:443:$NODE1 ${SHOP}`,
    visit(
      "chunks that end early",
      SHOP,
      [withHeaders(`${CHUNKED}; printf '\\r\\n2\\r\\nab'`)],
      "body_truncated in svc.1",
      /last chunk/,
    ),
  ),
  visit(
    "chunks that are none",
    SHOP,
    [withHeaders(`${CHUNKED}; printf '\\r\\n<html>'`)],
    "body_truncated in svc.1",
    /sends none/,
  ),
  visit(
    "a body that stalls",
    SHOP,
    [withHeaders("printf 'Content-Length: 9\\r\\n\\r\\nab'; sleep 20")],
    "body_truncated in svc.1",
    /in time/,
  ),
  visit(
    "chunks that stall",
    SHOP,
    [withHeaders(`${CHUNKED}; printf '\\r\\n2\\r\\nab\\r\\n'; sleep 20`)],
    "warning at answer",
    /in time/,
  ),
  visit("healthy with a login by a cookie", SHOP, [withLogin("Path=/; Secure")]),
  visit("a cookie for another domain", SHOP, [withLogin("Domain=localhost")], "redirect_loop", /Domain=localhost/),
  visit("a cookie for another path", SHOP, [withLogin("Path=/app")], "redirect_loop", /Path=\/app/),
  visit("a redirect that repeats its prefix", SHOP, [nginx("return 302 https://$host/app$uri;")], "redirect_loop"),
  visit(
    "another spelling of a restricted path",
    `${SHOP}%61dmin`,
    [web("shop.test:80/https -p host=shop.test,path=/admin,port=80,allow-from=192.0.2.0/24")],
    "path_refused",
  ),
  using(
    `curl -fsk -m 2 --resolve shop.test:443:${FLOATING} ${SHOP}`,
    visit("healthy with a floating address", SHOP, [web(), floating(false)]),
  ),
  using(
    `curl -fsk -m 2 --resolve shop.test:443:${FLOATING} ${SHOP}`,
    visit(
      "a floating address that the switch blocks",
      SHOP,
      [web(), floating(true)],
      "no cause at proxy",
      /network in front/,
    ),
  ),
  lacksPage(
    "a server that enforces HTTPS",
    SHOP,
    nginx("if ($http_x_forwarded_proto != https) { return 301 https://$host/; } return 404;"),
  ),
  lacksPage(
    "an API beside a default page",
    `${SHOP}api/a`,
    nginx("location / { return 200; } location /api { return 404; }", API),
  ),
  lacksPage("a host beside a default one", SHOP, nginx("return 200; } server { server_name shop.test; return 404;")),
  visit(
    "a redirect to the port of the other scheme",
    SHOP,
    [nginx("return 302 https://$host:80/a;")],
    "redirect",
    /plain HTTP/,
  ),
  visit(
    "a login page that demands a login",
    SHOP,
    [nginx("return 302 https://$host/login?next=$request_uri;")],
    "redirect_loop",
  ),
  visit(
    "a redirect to a blocked port",
    "http://shop.test/",
    [web(), filter("node1", "postrouting", "tcp dport 443 drop")],
    "no cause at answer",
    /no HTTP answer/,
  ),
  visit(
    "status 500 after early hints",
    SHOP,
    [answering("printf 'HTTP/1.1 103 Early Hints\\r\\n\\r\\n'; sleep 0.3; printf 'HTTP/1.1 500 Error\\r\\n'")],
    "http_error in svc.1",
  ),
  ...OPTION_ROWS,
];
