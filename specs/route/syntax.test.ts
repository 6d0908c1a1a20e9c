import { expect } from "chai";
import * as fc from "fast-check";
import { attempt } from "#base/attempt.ts";
import { repetitions } from "#base/testing/repetitions.ts";
import { Route } from "#proto/gen/route.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { runRequest } from "#specs/flags/container.ts";
import { renderPublish } from "#specs/flags/ports.ts";
import { changedServiceSpec, newServiceSpec } from "#specs/flags/service.ts";
import { checkServiceSpec } from "#specs/service.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { renderRoute } from "./text.ts";

const create = (...publish: string[]): ServiceSpec =>
  checkServiceSpec(newServiceSpec("i", [], { name: "web", publish }, { env: {} }));
const shown = ({ routes, ports }: ServiceSpec): string[] => [...routes.map(renderRoute), ...ports.map(renderPublish)];
const stack = (item: string, more = "") =>
  parseStack(`services:\n  web:\n    image: i\n    x-ports:\n      - ${item}\n${more}`, { name: "s" });

describe("routes in flags", () => {
  for (const [written, stored] of Object.entries({
    "Shop.Example.COM.:8000": "shop.example.com:8000/https",
    "a.org/Api/v1/:1/HTTP": "a.org/Api/v1:1/http",
    "a.org/:443:80/https": "a.org:80/https",
    "a.org/k=v:80": "a.org/k=v:80/https",
    "BÜCHER.example:80": "xn--bcher-kva.example:80/https",
    "*.faß.test:80": "*.xn--fa-hia.test:80/https",
    "*.a.org:80/http": "*.a.org:80/http",
    "wiki:80/https": "wiki:80/https",
    "port=80,host=a.org,allow_from=2001:DB8::1,allow-from=10.0.0.0/8,sticky=cookie":
      "host=a.org,port=80,protocol=https,sticky=cookie,allow-from=2001:db8::1/128,allow-from=10.0.0.0/8",
    "host=www.a.org,redirect=A.org.": "host=www.a.org,protocol=https,redirect=a.org",
    "mail.a.org:8443/tls": "mail.a.org:8443/tls",
    "host=a.org,port=80,backend=HTTP,strip-path=false": "a.org:80/https",
    "host=a.org,path=/a,port=80,strip_path=true,backend=h2c,basic-auth=users,issuer=local":
      "host=a.org,path=/a,port=80,protocol=https,strip-path=true,backend=h2c,basic-auth=users,issuer=local",
    "127.0.0.1:81:80": "published=81,target=80,protocol=tcp,mode=ingress,host_ip=127.0.0.1",
    "fd00::1:81:80": "published=81,target=80,protocol=tcp,mode=ingress,host_ip=fd00::1",
  }))
    it(`reads ${written}`, () => expect(shown(create(written))).to.deep.equal([stored]));

  for (const [written, message] of Object.entries({
    "8000/https": "has no host",
    "443:8000/https": "has no host",
    "https://a.org:80": "is a URL",
    "a.org": "has no port",
    "http:80": "is not a port",
    "a.org:70000": "not a valid port",
    "a.org:8443:80": "asks for port 8443",
    "a.org:80/tcp": "not a protocol of routes",
    "192.0.2.1:80/https": "Use a DNS name",
    "a_b.org:80": "not a host name",
    "ü@a.org:80": "not a host name",
    "a.*.org:80": "first label",
    "*.test:80": "Add a label",
    "a.org/api/*:80": 'Leave out the "*"',
    "a.org/a/../b:80": "not a valid path",
    "a.org/.well-known/acme-challenge:80": "answers",
    "host=a.org,port=80,allow-from=": "no value",
    "host=a.org,port=80,allow-from=10.0.0.1/8": "Write 10.0.0.0/8",
    "host=a.org,port=80,allow-from=10.0.0.1,10.0.0.2": "Repeat allow-from",
    "host=a.org,port=80,protocol=http,certificate=c": "has no certificate",
    "a.org:80 A.org/:81": "two routes",
    "a.org:80 a.org:80/http": "https redirects http",
    "a.org/a:80 host=a.org,port=80,certificate=c": "different certificates",
    "host=a.org,redirect=a.org": "to itself",
    "host=a.org,path=/a,port=80,strip-path=yes": "strip-path=true",
    "a.org/a:80 a.org:81/tls": "with https and with tls",
    "a.org/a:80 host=a.org,port=80,issuer=local": "only some routes",
    "a.org:80 443:443": "need tcp port 443",
  }))
    it(`refuses ${written}`, () => expect(() => create(...written.split(" "))).to.throw(message));

  it("accepts only plain hosts and paths from any client, which can be written as flags again", async () => {
    const base = create();
    const piece = fc.string({ unit: fc.constantFrom(..."aZ9-./=@ü \n#'\\%$*,:"), maxLength: 2 });
    let accepted = 0;
    const property = fc.property(piece, piece, (label, segment) => {
      const routes = [Route.fromPartial({ host: `a${label}.org`, path: `/${segment}`, port: 1 })];
      const spec = attempt(() => checkServiceSpec({ ...base, routes }));
      if (spec === undefined) return;
      accepted++;
      expect(shown(spec)[0]).to.match(/^[a-z\d.-]+(\/[\w.=@-]+)?:1\/https$/);
      expect(create(...shown(spec)).routes).to.deep.equal(spec.routes);
    });
    await fc.assert(property, { numRuns: repetitions(300) });
    expect(accepted).to.be.above(0);
  });

  it("replaces and removes them by host and path, beside ports", () => {
    const missing = new Set<string>();
    const flags = { publishAdd: ["b.org:82"], publishRm: ["A.org", "80", "a.org/api:99/https"] };
    const spec = changedServiceSpec(create("a.org:80", "a.org/api:80", "b.org:80", "81:80"), flags, {
      env: {},
      missing,
    });
    expect(shown(spec)).to.deep.equal(["a.org/api:80/https", "b.org:82/https"]);
    expect([...missing]).to.deep.equal(["--publish-rm a.org/api:99/https"]);
  });

  it("refuses them for standalone containers", () =>
    expect(() => runRequest("i", [], { publish: ["a.org:80"] }, { env: {}, node: "" })).to.throw(
      "tsctl service create",
    ));
});

describe("x-ports", () => {
  for (const [written, stored] of Object.entries({
    "a.org:80": "a.org:80/https",
    "53:5353/udp@host": "published=53,target=5353,protocol=udp,mode=host",
    '"[2001:db8::1]:81:80@host"': "published=81,target=80,protocol=tcp,mode=host,host_ip=2001:db8::1",
    "81:80/tcp": "published=81,target=80,protocol=tcp,mode=ingress",
    "{ host: a.org, path: /a, port: 80, protocol: http }": "a.org/a:80/http",
  }))
    it(`reads ${written}`, () => expect(shown(stack(written).services[0])).to.deep.equal([stored]));

  for (const [written, message] of Object.entries({
    "8000": /x-ports\[0\], line 5, column 9: .* has no host/,
    "10.0.0.0/8:53:53@host": /line 5, column 9: .* by a prefix/,
    "a.org:80@host": /Remove @host/,
    "a..org:80": /x-ports\[0\], line 5, column 9: .* not a host name/,
    "{ host: a.org }": /x-ports\[0\].port, line 5, column 9: is missing/,
    "{ host: a.org, port: 1, protocol: tcp }": /x-ports\[0\].protocol, line 5, column 33/,
    "{ host: a.org, port: 1, allow_from: [10.0.0.1, db] }": /allow_from\[1\], line 5, column 56/,
    "{ host: a.org, port: 1, allow_from: [] }": /is empty/,
    "{ host: a.org, port: 1, allow-from: [] }": /Write allow_from/,
    "{ host: a.org, port: 1, certificate: tls }": /certificate, line 5, column 33: "tls" is not defined/,
    "{ host: a.org, redirect: https://b.org }": /redirect, line 5, column 24: .* only the host/s,
    "{ host: a.org, redirect: b c }": /redirect, line 5, column 24: .* not a host name/,
    "{ host: a.org, port: 1, redirect: b.org }": /port, line 5, column 24: .* with a redirect/,
    "{ host: a.org, port: 1, strip_path: true }": /strip_path, line 5, column 33: .* with no path/,
    "{ host: a.org, port: 1, strip_path: /a }": /strip_path, line 5, column 33: .* not true or false/,
    "{ host: a.org, port: 1, backend: grpc }": /backend, line 5, column 33: .* h2c/s,
    "{ host: a.org, port: 1, issuer: acme }": /issuer, line 5, column 33/,
    "{ host: a.org, port: 1, basic_auth: u }": /basic_auth, line 5, column 33: "u" is not defined/,
    "{ host: a.org, port: 1, path: /a, protocol: tls }": /path, line 5, column 33: .* does not decrypt/,
  }))
    it(`refuses ${written}`, () => expect(() => stack(written)).to.throw(message));

  it("refuses the other extensions of Uncloud", () =>
    expect(() => stack("a.org:80", "    x-caddy: Caddyfile")).to.throw("reads no Caddyfile"));
});
