// The commands that change users. A token is created here, so the managers only ever store its digest.
import { fieldError } from "#base/errors.ts";
import { credentialOf } from "#base/node/credential.ts";
import { systemRandom } from "#base/node/system.ts";
import { UpdateUserRequest, type UserResponse } from "#proto/gen/control.ts";
import type { TokenDigest, UserSpec } from "#proto/gen/user.ts";
import { newUserToken } from "#proto/model/user.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { changeEach } from "#tsctl/output/each.ts";
import { collect } from "#tsctl/output/list.ts";
import { readCertificate } from "#tsctl/user/certificate.ts";
import { expiresOption, grantOptions, grantsOf, parseLifetime, roleOption } from "#tsctl/user/flags.ts";

const issueToken = async (cli: Cli, store: (token: TokenDigest) => Promise<UserResponse>): Promise<void> => {
  const caDigest = (await (await cli.control()).listUsers({})).caDigests.at(-1)!;
  const token = newUserToken(caDigest, systemRandom);
  const { user, warnings } = await store({ credential: credentialOf(token), caDigest });
  warn(cli, ...warnings);
  cli.out.write(`${token}\n`);
  const expiry = user!.expiresAt === 0 ? "never expires" : `expires at ${new Date(user!.expiresAt).toISOString()}`;
  cli.err.write(
    `This token is not shown again. It ${expiry}. Use it as TSWARM_TOKEN, with a manager in TSWARM_HOST.\n`,
  );
};

const createWithCertificate = async (cli: Cli, spec: UserSpec, lifetimeMs: number, path: string): Promise<void> => {
  if (spec.role !== "viewer")
    throw fieldError("invalid", "--certificate", "only viewers can sign in with one", "Leave it out to get a token");
  const token = { credential: credentialOf(await readCertificate(cli, path)), caDigest: "" };
  const { warnings } = await (await cli.control()).createUser({ spec, token, lifetimeMs, hasCertificate: true });
  warn(cli, ...warnings);
  cli.out.write(`${spec.name}\n`);
};

const STACK_TEXT = "a stack of the user, in which * stands for any text (repeatable)";

const EXAMPLES = `
Roles:
  viewer     reads what the dashboard shows; with --stack only these stacks
  deployer   deploys and operates its stacks, without power over nodes or other stacks
  admin      may do everything

Examples:
  tsctl user create ci --role deployer --stack shop --expires 90d
  tsctl user create previews --role deployer --stack 'preview-*' --allow-host '*.preview.example.com'
  tsctl user create sam --role viewer

See docs/reference/users.md.`;

export const userCreate: Verb = (noun, cli) =>
  grantOptions(
    noun
      .command("create")
      .description("Create a user, and show its token")
      .argument("<name>")
      .addOption(roleOption().makeOptionMandatory())
      .option("--stack <name>", STACK_TEXT, collect)
      .addOption(expiresOption("never"))
      .option("--certificate <file>", "let a viewer sign in to the dashboard with this certificate instead of a token"),
    false,
  )
    .addHelpText("after", EXAMPLES)
    .action(
      async (name: string, options: { role: string; stack?: string[]; expires?: string; certificate?: string }) => {
        const spec = { name, role: options.role, stacks: options.stack ?? [], grants: grantsOf(options) };
        const lifetimeMs = parseLifetime(options.expires) ?? 0;
        if (options.certificate !== undefined) return createWithCertificate(cli, spec, lifetimeMs, options.certificate);
        await issueToken(cli, async (token) => (await cli.control()).createUser({ spec, token, lifetimeMs }));
      },
    );

export const userUpdate: Verb = (noun, cli) =>
  grantOptions(
    noun
      .command("update")
      .description("Change the rights of a user. Its services keep running as they are")
      .argument("<name>")
      .addOption(roleOption())
      .option("--stack-add <name>", `add ${STACK_TEXT}`, collect)
      .option("--stack-rm <name>", "remove a stack of the user (repeatable)", collect)
      .addOption(expiresOption("as it is")),
    true,
  ).action(
    async (name: string, options: { role?: string; stackAdd?: string[]; stackRm?: string[]; expires?: string }) => {
      const request = UpdateUserRequest.fromPartial({
        name,
        role: options.role,
        addStacks: options.stackAdd,
        removeStacks: options.stackRm,
        addGrants: [...grantsOf(options), ...grantsOf(options, "-add")],
        removeGrants: grantsOf(options, "-rm"),
        lifetimeMs: parseLifetime(options.expires),
      });
      warn(cli, ...(await (await cli.control()).updateUser(request)).warnings);
      cli.out.write(`${name}\n`);
    },
  );

export const userRotate: Verb = (noun, cli) =>
  noun
    .command("rotate")
    .description("Replace the token of a user, and end the calls with the former one")
    .argument("<name>")
    .addOption(expiresOption("as long as the former one had"))
    .action(async (name: string, { expires }: { expires?: string }) => {
      const lifetimeMs = parseLifetime(expires);
      await issueToken(cli, async (token) =>
        (await cli.control()).updateUser(UpdateUserRequest.fromPartial({ name, token, lifetimeMs })),
      );
    });

export const userRm: Verb = (noun, cli) =>
  noun
    .command("rm")
    .alias("remove")
    .description("Remove users, and end their calls. Their stacks keep running")
    .argument("<name...>")
    .action(async (names: string[]) => {
      const control = await cli.control();
      await changeEach(cli, names, (name) => control.removeUser({ name }));
    });
