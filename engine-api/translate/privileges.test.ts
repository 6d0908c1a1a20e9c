import { expect } from "chai";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { privilegesFromDocker, privilegesToDocker } from "#engine-api/translate/privileges.ts";

describe("the privileges of a service", () => {
  const profile = JSON.stringify({ defaultAction: "SCMP_ACT_ALLOW" });
  const Seccomp = { Mode: "custom", Profile: Buffer.from(profile).toString("base64") };

  it("may have an own seccomp profile, in Base64 or as JSON", () => {
    for (const Profile of [Seccomp.Profile, profile]) {
      const options = privilegesFromDocker(fieldsOf({ Seccomp: { ...Seccomp, Profile } }));
      expect(options).to.deep.equal([`seccomp=${profile}`]);
      expect(privilegesToDocker(options)).to.deep.equal({ Seccomp });
    }
  });
});
