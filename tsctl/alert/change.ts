// The commands that add, remove, test and silence receivers of alerts.
import { fieldError } from "#base/errors.ts";
import { SilenceSpec } from "#proto/gen/alert.ts";
import { RECEIVER_TYPES } from "#specs/alerts.ts";
import { silenceText } from "#tsctl/alert/silence-text.ts";
import type { Verb } from "#tsctl/cli.ts";
import { parseLongDuration } from "#tsctl/flags/long-duration.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { changeEach } from "#tsctl/output/each.ts";
import { collect } from "#tsctl/output/list.ts";

const parseFor = (text: string): number => {
  const ms = parseLongDuration(text);
  if (ms !== undefined && Number.isSafeInteger(ms)) return ms;
  throw fieldError("invalid", "--for", `"${text}" is not a duration`, "Write it like 30s, 2h or 1d");
};

const ADD_HELP = `
The leader sends what \`tsctl status\` shows as wrong: when it has lasted, again each day, and when it ends. It also sends
urgent advice, automatic rollbacks and failed runs of jobs. A heartbeat is a GET request each minute, for a service
that calls you when the requests stop. The hosts of all managers must reach the URL.

Examples:
  tsctl alert add ops --type slack --url-secret slack_url
  tsctl alert add shop --url https://example.com/hook --stack shop --for 1m
  tsctl alert add alive --type heartbeat --url https://example.com/ping

See docs/guides/alerts.md.`;

type AddOptions = { type: string; url?: string; urlSecret?: string; stack?: string[]; for?: string };

export const alertAdd: Verb = (noun, cli) =>
  noun
    .command("add")
    .alias("create")
    .description("Add a receiver of alerts")
    .argument("<name>")
    .option("--type <type>", `format of the messages: ${RECEIVER_TYPES.join(", ")}`, "webhook")
    .option("--url <url>", "send the messages to this URL")
    .option("--url-secret <name>", "read the URL from this secret, so that it is never shown")
    .option("--stack <name>", "send only what concerns this stack; * stands for any text (repeatable)", collect)
    .option("--for <duration>", "send a finding when it has lasted this long (default: 30s)")
    .addHelpText("after", ADD_HELP)
    .action(async (name: string, { type, url = "", urlSecret = "", stack = [], for: wait }: AddOptions) => {
      const spec = {
        name,
        type,
        url,
        urlSecret,
        stacks: stack,
        forMs: wait === undefined ? undefined : parseFor(wait),
      };
      warn(cli, ...(await (await cli.control()).addReceiver({ spec })).warnings);
      cli.out.write(`${name}\n`);
      cli.err.write(`Check that messages arrive: tsctl alert test ${name}\n`);
    });

export const alertRm: Verb = (noun, cli) =>
  noun
    .command("rm")
    .alias("remove")
    .description("Remove receivers")
    .argument("<name...>")
    .action(async (names: string[]) => {
      const control = await cli.control();
      await changeEach(cli, names, async (name) => warn(cli, ...(await control.removeReceiver({ name })).warnings));
    });

export const alertTest: Verb = (noun, cli) =>
  noun
    .command("test")
    .description("Send a test message from the leader, and fail unless the receiver accepts it")
    .argument("<name>")
    .action(async (name: string) => {
      await (await cli.control()).testReceiver({ name });
      cli.out.write(`${name} has accepted the message.\n`);
    });

const SILENCE_HELP = `
An alert must match all flags. Without flags, all alerts are silenced. What is still wrong afterwards is sent then. Heartbeats and
the ends of earlier alerts are always sent. To end a silence early, repeat the command with --for 0s.`;

/** An empty variable in a script must not silence everything, and a second value must not replace the first. */
const once =
  (flag: string) =>
  (value: string, previous?: string): string => {
    if (value === "") throw fieldError("invalid", flag, "it is empty", "Give it a value, or leave it out");
    if (previous !== undefined) throw fieldError("invalid", flag, "it is given twice", "Run the command once for each");
    return value;
  };

export const alertSilence: Verb = (noun, cli) =>
  noun
    .command("silence")
    .description("Send no new alerts for a while, such as during maintenance")
    .requiredOption("--for <duration>", "end the silence after this time, such as 2h or 7d")
    .option("--node <node>", "silence what concerns this node or its tasks", once("--node"))
    .option("--stack <name>", "silence what concerns only this stack; * stands for any text", once("--stack"))
    .option("--code <code>", "silence alerts with this code, such as disk_filling", once("--code"))
    .addHelpText("after", SILENCE_HELP)
    .action(async (options: Partial<SilenceSpec> & { for: string }) => {
      const [spec, forMs] = [SilenceSpec.fromPartial(options), parseFor(options.for)];
      warn(cli, ...(await (await cli.control()).silenceAlerts({ spec, forMs })).warnings);
      cli.out.write(forMs === 0 ? "The silence has ended.\n" : silenceText(spec, forMs));
    });
