// Viewers: people who may look at the cluster with `tsctl dashboard --listen`. The managers get only the digest of their
// token.

import { X509Certificate } from "node:crypto";
import { fieldError } from "#base/errors.ts";
import { newId } from "#base/ids.ts";
import { credentialOf } from "#base/node/credential.ts";
import { systemRandom } from "#base/node/system.ts";
import { decodeText } from "#base/text/decode-text.ts";
import { Viewer } from "#proto/gen/types.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { readFileOf } from "#tsctl/flags/read-file.ts";
import { changeEach } from "#tsctl/output/each.ts";
import { ago } from "#tsctl/output/human.ts";
import { type ListOptions, listOptions, printList } from "#tsctl/output/list.ts";

const LAYOUT = {
  headers: { Name: "NAME", Credential: "SIGNS IN WITH", CreatedSince: "CREATED" },
  columns: ["Name", "Credential", "CreatedSince"],
  key: "Name",
};

const readCertificate = async (cli: Cli, path: string): Promise<Uint8Array> => {
  const data = await readFileOf(cli, "--certificate", path);
  try {
    // DER begins with the tag of a sequence.
    return new X509Certificate(data[0] === 0x30 ? data : decodeText(data)).raw;
  } catch {
    throw fieldError("invalid", "--certificate", `${path} is not a certificate`, "Give a file in PEM or DER format");
  }
};

const create: Verb = (noun, cli) =>
  noun
    .command("create")
    .description("Create a viewer, and show its token")
    .argument("<name>")
    .option("--certificate <file>", "sign in with this certificate instead of a token")
    .action(async (name: string, { certificate }: { certificate?: string }) => {
      const secret =
        certificate === undefined ? `tswarm-viewer-${newId(systemRandom)}` : await readCertificate(cli, certificate);
      const viewer = Viewer.fromPartial({
        name,
        credential: credentialOf(secret),
        hasCertificate: certificate !== undefined,
      });
      await (await cli.control()).createViewer({ viewer });
      cli.out.write(`${certificate === undefined ? secret : name}\n`);
      if (certificate === undefined)
        cli.err.write("This token is not shown again. It signs in to `tsctl dashboard --listen`, and can only read.\n");
    });

const ls: Verb = (noun, cli) =>
  listOptions(LAYOUT, noun.command("ls").alias("list").description("List viewers")).action(
    async (options: ListOptions) => {
      const { view } = await (await cli.control()).getCluster({});
      const rows = (view?.cluster?.viewers ?? []).map(({ name, hasCertificate, createdAt }) => ({
        Name: name,
        Credential: hasCertificate ? "certificate" : "token",
        CreatedSince: ago(createdAt, cli.now()),
      }));
      printList(cli, LAYOUT, rows, options);
    },
  );

const rm: Verb = (noun, cli) =>
  noun
    .command("rm")
    .alias("remove")
    .description("Remove viewers, and end their connections")
    .argument("<name...>")
    .action(async (names: string[]) => {
      const control = await cli.control();
      await changeEach(cli, names, (name) => control.removeViewer({ name }));
    });

export const clusterViewer: Verb = (noun, cli) => {
  const viewer = noun
    .command("viewer")
    .description("Manage viewers, who may read the dashboard of `tsctl dashboard --listen`")
    .helpCommand(false);
  for (const verb of [create, ls, rm]) verb(viewer, cli);
};
