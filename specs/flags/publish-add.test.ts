import { expect } from "chai";
import { renderPublish } from "#specs/flags/ports.ts";
import { changedServiceSpec, newServiceSpec } from "#specs/flags/service.ts";
import { renderRoute } from "#specs/route/text.ts";

const changed = (publish: string[], added: string, publishRm: string[] = []): string[] => {
  const before = newServiceSpec("web", [], { publish }, { env: {} });
  const { routes, ports } = changedServiceSpec(before, { publishAdd: [added], publishRm }, { env: {} });
  return [...routes.map(renderRoute), ...ports.map(renderPublish)];
};

describe("--publish-add", () => {
  const OPTIONS = "sticky=cookie,certificate=tls,strip-path=true,backend=h2c,basic-auth=users,allow-from=10.0.0.0/8";
  const ROUTE = `host=a.org,path=/x,port=80,protocol=https,${OPTIONS}`;
  const SAME = "host=a.org,path=/x,port=80";

  for (const [added, expected] of [
    ["a.org/x:81", ROUTE.replace("80", "81")],
    ["host=A.org,path=/x/,port=81", ROUTE.replace("80", "81")],
    [`${SAME},allow-from=10.1.0.0/16`, ROUTE.replace("10.0.0.0/8", "10.1.0.0/16")],
    [`${SAME},unset=basic-auth,unset=allow_from`, ROUTE.replace(/,basic-auth.*/, "")],
    [`${SAME},sticky=none,backend=http`, ROUTE.replace(/,(sticky|backend)=\w+/g, "")],
    [`${SAME},issuer=local`, ROUTE.replace(",certificate=tls", "").replace("users", "users,issuer=local")],
    ["a.org/x:80/http", ROUTE.replace("https", "http").replace(",certificate=tls", "")],
    ["host=a.org,path=/x,redirect=b.org", "host=a.org,path=/x,protocol=https,certificate=tls,redirect=b.org"],
  ])
    it(`keeps the options of a route that ${added} does not name`, () =>
      expect(changed([ROUTE], added)).to.eql([expected]));

  it("keeps the protocol of a route, but no redirect beside a port", () =>
    expect(changed(["host=a.org,protocol=http,redirect=b.org"], "a.org:80")).to.eql(["a.org:80/http"]));

  it("takes nothing from another path, or from a route that is removed", () => {
    expect(changed([ROUTE], "a.org:80")).to.eql([ROUTE, "a.org:80/https"]);
    expect(changed([ROUTE], "a.org/x:80", ["a.org/x"])).to.eql(["a.org/x:80/https"]);
  });

  it("refuses to unset what is no option, or is set too", () => {
    expect(() => changed([ROUTE], `${SAME},unset=port`)).to.throw('"port" is not an option of a route');
    expect(() => changed([ROUTE], `${SAME},unset=sticky,sticky=cookie`)).to.throw("sets and unsets sticky");
    expect(() => changed([ROUTE], `${SAME},allow-from=`)).to.throw("has no value for allow-from");
  });

  const PORT = "published=81,target=80,protocol=tcp,mode=host,host_ip=127.0.0.1,name=web";
  const SECOND = PORT.replace("127.0.0.1", "192.0.2.1");

  for (const [added, expected] of [
    ["81:90", PORT.replace("80", "90")],
    ["127.0.0.1:81:90", PORT.replace("80", "90")],
    ["0.0.0.0:81:80", PORT.replace("127.0.0.1", "0.0.0.0")],
    ["published=81,target=80,mode=ingress,name=", "published=81,target=80,protocol=tcp,mode=ingress,host_ip=127.0.0.1"],
  ])
    it(`keeps the options of a port that ${added} does not name`, () =>
      expect(changed([PORT], added)).to.eql([expected]));

  it("keeps all addresses of a port, and adds another address or protocol", () => {
    expect(changed([PORT, SECOND], "81:90")).to.eql([PORT, SECOND].map((port) => port.replace("80", "90")));
    expect(changed([PORT], SECOND)).to.eql([PORT, SECOND]);
    expect(changed([PORT], "81:80/udp")).to.eql([PORT, "published=81,target=80,protocol=udp,mode=ingress"]);
  });
});
