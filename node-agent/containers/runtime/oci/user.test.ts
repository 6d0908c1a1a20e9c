import { expect } from "chai";
import { resolveUser } from "./user.ts";

const passwd = "root:x:0:0:root:/root:/bin/sh\n# comment\nweb:x:33:34::/srv:/bin/sh\nbare:x:5:6\n";
const group = "root:x:0:\nweb:x:34:\nlogs:x:50:other,web\nextra:x:51:web\n";
const resolve = (user: string) => resolveUser(user, passwd, group);

describe("resolveUser", () => {
  it("returns root by default, also for an image without /etc/passwd", () => {
    expect(resolve("")).to.deep.equal({ uid: 0, gid: 0, additionalGids: [0], home: "/root" });
    expect(resolveUser("", "", "")).to.deep.equal({ uid: 0, gid: 0, additionalGids: [0], home: "/" });
  });
  it("finds users by name and number, with the groups that list them", () => {
    const web = { uid: 33, gid: 34, additionalGids: [34, 50, 51], home: "/srv" };
    expect(resolve("web")).to.deep.equal(web);
    expect(resolve("33")).to.deep.equal(web);
  });
  it("uses a given group instead of the user's own groups", () => {
    expect(resolve("web:logs")).to.deep.include({ uid: 33, gid: 50, additionalGids: [50] });
    expect(resolve("1000:70")).to.deep.equal({ uid: 1000, gid: 70, additionalGids: [70], home: "/" });
  });
  it("adds supplementary groups by name and number", () => {
    const withGroups = (user: string) => resolveUser(user, passwd, group, ["extra", "7"]);
    expect(withGroups("bare").additionalGids).to.deep.equal([6, 51, 7]);
    expect(withGroups("web:logs").additionalGids).to.deep.equal([50, 51, 7]);
    expect(() => resolveUser("", passwd, group, ["audio"])).to.throw('groups: the image has no group "audio"');
  });
  it("accepts lines with missing fields", () => {
    expect(resolve("bare")).to.deep.include({ uid: 5, gid: 6, home: "/" });
  });
  it("rejects unknown names and ids that exceed 32 bits", () => {
    for (const user of ["nobody", "web:nobody", "4294967295", "0:4294967295"])
      expect(() => resolve(user), user)
        .to.throw()
        .with.property("code", "invalid");
  });
});
