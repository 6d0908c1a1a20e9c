// Adds the flags of settings (specs/settings/table.ts) to commands.
import { type Command, Option } from "commander";
import { flagsOf, type SettingCommand, type SettingFlag } from "#specs/settings/flags.ts";
import { collect } from "#tsctl/output/list.ts";

const describe = ({ setting, action }: SettingFlag, isUpdate: boolean): string => {
  const { text, hint, opposite } = setting;
  const preset = isUpdate ? undefined : setting.preset;
  if (action === "remove") return `remove ${text}`;
  const written = hint === undefined ? "" : `: ${hint}`;
  if (action === "add") return `${opposite === undefined ? "add " : ""}${text}${written}`;
  return `${text}${written}${preset === undefined ? "" : ` (default: ${preset})`}`;
};

export const settingOptions = (command: Command, name: SettingCommand, flags = flagsOf(name)): void => {
  const isUpdate = name === "service update";
  for (const sharing of Map.groupBy(flags, ({ long }) => long).values()) {
    const flag = sharing[0]!;
    const description = sharing.map((one) => describe(one, isUpdate)).join(", or ");
    const repeatable = flag.action === "set" ? "" : " (repeatable)";
    const { type } = flag.setting;
    const placeholder = flag.action === "remove" && type.shape === "list" ? type.key : type.placeholder;
    const option = new Option(`${flag.names} ${placeholder}`.trimEnd(), description + repeatable);
    // --no-healthcheck is a flag of its own, not the negation of another one.
    option.negate = false;
    if (type.shape === "list") option.argParser(collect);
    else if (type.choices !== undefined) option.argChoices = [...type.choices];
    command.addOption(option);
    // Docker's form, --tty=false, works too (equals-sign.ts).
    if (placeholder === "" && isUpdate && !flag.long.startsWith("--no-"))
      command.option(`--no-${flag.long.slice(2)}`, `disable ${flag.long}`);
  }
};
