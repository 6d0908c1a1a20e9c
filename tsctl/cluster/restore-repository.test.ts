import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { readResticSecret } from "#base/restic-repository.ts";
import { Recovery } from "#proto/gen/types.ts";
import { chosenRepository, completeImages } from "./restore-repository.ts";

describe("the secret files of a recovery", () => {
  for (const [encoding, file] of Object.entries({
    "Latin-1": Buffer.from("# für Backups\r\nRESTIC_PASSWORD=schön\r\n", "latin1"),
    "UTF-16": Buffer.from("\uFEFFRESTIC_PASSWORD=schön\r\n", "utf16le"),
  }))
    it(`give the password that the cluster has read from the same file in ${encoding}`, async () => {
      const flags = { repository: "/repo", secretFile: "new", formerSecretFile: "old" };
      const { secret, formerSecret } = await chosenRepository({ read: async () => file }, flags);
      for (const text of [secret, formerSecret])
        expect(readResticSecret(Buffer.from(text))).to.deep.equal(readResticSecret(file));
    });
});

describe("the images of a recovery on further hosts", () => {
  const repository = { url: "/repo", secret: "RESTIC_PASSWORD=own", formerSecret: "RESTIC_PASSWORD=old", snapshot: "" };
  const images = [{ digest: "sha256:1", snapshot: { id: "aaaa" } }];
  const recovery = Recovery.fromPartial({ state: { clusterId: "c" }, images });
  const complete = async (makeKey) => {
    const requests = [];
    const manager = async ({ images: failed, workersOf }) => ({ failed, workersSecret: workersOf && makeKey() });
    const worker = async (request) => {
      requests.push(request.repository);
      return { failed: [] };
    };
    const hosts = [manager, worker].map((restoreImages) => ({ local: async () => ({ restoreImages }) }));
    return { missing: await completeImages(hosts, repository, recovery), requests };
  };

  it("are fetched with the workers' key", async () =>
    expect(await complete(() => "RESTIC_PASSWORD=workers")).to.deep.equal({
      missing: [],
      requests: [{ url: "/repo", secret: "RESTIC_PASSWORD=workers", snapshot: "" }],
    }));

  it("are missing if that key can't be made", async () => {
    const { missing, requests } = await complete(() => {
      throw new TswarmError("conflict", "read-only");
    });
    expect([missing.map(({ error }) => error), requests]).to.deep.equal([["read-only"], []]);
  });
});
