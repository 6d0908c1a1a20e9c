import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { identityOf } from "#node-agent/cluster/membership/identity.ts";
import { createNodeStore, nodePaths } from "#node-agent/cluster/membership/node-store.ts";

describe("a node's state on disk", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "node-store-"));
  });
  afterEach(() => rmSync(dir, { recursive: true, force: true }));

  const addresses = { advertise: "192.0.2.10:2377", listen: "192.0.2.10:2377", managers: ["192.0.2.1:2377"] };

  it("is written before `update` applies a change; `accept` applies it anyway, and the next call writes it", () => {
    const paths = nodePaths({ dataDir: join(dir, "missing"), runDir: dir });
    const store = createNodeStore(paths);
    expect(() => store.update({ addresses })).to.throw();
    expect(store.state().addresses).to.equal(undefined);
    expect(store.accept({ addresses })).to.be.instanceOf(Error);
    expect(store.state().addresses).to.equal(addresses);
    // The missing write does not affect changes of other fields.
    store.update({ activity: "leaving" });
    expect(existsSync(paths.addresses)).to.equal(false);
    mkdirSync(dirname(paths.addresses));
    expect(store.accept({ addresses })).to.equal(undefined);
    expect(JSON.parse(readFileSync(paths.addresses, "utf8"))).to.deep.equal(addresses);
  });

  describe("with damaged files", () => {
    const damages = ["", '{"advertise":"192.0.2', "\0".repeat(200), "null"];
    const save = async () => {
      const paths = nodePaths({ dataDir: dir, runDir: dir });
      const ca = await createCa(Date.now());
      const { keyPem, csrPem } = await createKeyAndRequest();
      const subject = { nodeId: "n1", clusterId: "c1", role: "worker" as const };
      const certificatePem = await issueCertificate(ca, csrPem, subject, Date.now(), 3_600_000);
      const identity = identityOf({ keyPem, certificatePem, caPem: ca.certificatePem });
      createNodeStore(paths).update({ addresses, identity });
      return { paths, identity, files: [paths.addresses, join(paths.identityDir, "identity.json")] };
    };

    const expectRepaired = (
      { paths, identity }: Awaited<ReturnType<typeof save>>,
      file: string,
      damage: () => void,
    ) => {
      const intact = readFileSync(file, "utf8");
      damage();
      const store = createNodeStore(paths);
      expect(store.load()).to.deep.equal([file]);
      expect(store.state()).to.deep.include({ addresses, identity });
      expect(readFileSync(file, "utf8")).to.equal(intact);
    };

    it("uses and restores the copies", async () => {
      const saved = await save();
      const { paths, files } = saved;
      for (const file of files) {
        for (const text of damages) expectRepaired(saved, file, () => writeFileSync(file, text));
        expectRepaired(saved, file, () => rmSync(file));
      }
      for (const file of files) writeFileSync(`${file}.copy`, "");
      expect(createNodeStore(paths).load()).to.deep.equal([]);
      for (const file of files) expect(readFileSync(`${file}.copy`, "utf8")).to.equal(readFileSync(file, "utf8"));
    });

    it("notices values that can't be used", async () => {
      const saved = await save();
      const [addressFile, identityFile] = saved.files as [string, string];
      const { keyPem } = await createKeyAndRequest();
      const changes: readonly (readonly [string, Record<string, unknown>])[] = [
        [addressFile, { advertise: "" }],
        [addressFile, { managers: "192.0.2.1:2377" }],
        [addressFile, { managers: ["192.0.2.1"] }],
        [identityFile, { keyPem }],
        [identityFile, { keyPem: saved.identity.keyPem.slice(0, 60) }],
        [identityFile, { caPem: "" }],
      ];
      for (const [file, change] of changes)
        expectRepaired(saved, file, () =>
          writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, "utf8")), ...change })),
        );
    });

    it("says what to do if a copy is damaged too", async () => {
      const { paths, files } = await save();
      const remedies = ["restart the agent: echo '{", "join the cluster again"];
      for (const [i, file] of files.entries()) {
        for (const path of [file, `${file}.copy`]) writeFileSync(path, "");
        expect(() => createNodeStore(paths).load())
          .to.throw(`${file} and its copy can't be read: `)
          .with.property("message")
          .that.includes(remedies[i]);
      }
      // The written command works.
      await save();
      for (const path of [files[0]!, `${files[0]}.copy`]) writeFileSync(path, "");
      let message = "";
      try {
        createNodeStore(paths).load();
      } catch (error) {
        message = (error as Error).message;
      }
      execFileSync("sh", ["-c", message.slice(message.indexOf("echo "))]);
      const store = createNodeStore(paths);
      store.load();
      expect(store.state().addresses?.managers).to.deep.equal(["MANAGER:2377"]);
    });

    it("deletes the copy of the identity first, because a copy without its file means damage", async () => {
      const { paths, files } = await save();
      const identityFile = files[1]!;
      rmSync(identityFile);
      mkdirSync(identityFile);
      expect(() => createNodeStore(paths).clear()).to.throw();
      expect(existsSync(`${identityFile}.copy`)).to.equal(false);
    });
  });
});
