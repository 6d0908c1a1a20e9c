import { expect } from "chai";
import { savedCluster } from "#control-plane/volumes/testing/saved-cluster.ts";
import { variableWarnings } from "./variable-warnings.ts";

describe("a comment after the password of the backups", () => {
  it("gets a warning that shows no part of the line", () => {
    const cluster = savedCluster(1);
    expect(variableWarnings(cluster.state)).to.deep.equal([]);
    cluster.run((tx) => {
      const file = tx.fileByName("secret", "restic");
      tx.put("file", { ...file, spec: { ...file.spec, data: Buffer.from('RESTIC_PASSWORD="sesame" # vault') } });
    });
    expect(variableWarnings(cluster.state).join())
      .to.match(/line 1.*restic key add/)
      .and.not.match(/sesame|vault/);
    expect(variableWarnings(cluster.state, "other")).to.deep.equal([]);
  });
});
