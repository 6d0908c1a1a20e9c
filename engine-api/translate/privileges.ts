// The `Privileges` of services. Containers have the same settings as security options.
import type { Fields } from "#engine-api/translate/fields.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { forbidsNewPrivileges } from "#proto/model/container.ts";
import { isOwnProfile, seccompSetting } from "#specs/container/seccomp-profile.ts";

const SELINUX_PARTS = ["User", "Role", "Type", "Level"];

const labelPrefix = (part: string): string => `label=${part.toLowerCase()}:`;

/** Returns the value of the option for seccomp, or "" for the default. The managers refuse unknown modes. */
const seccompFromDocker = (fields: Fields): string => {
  const [mode, profile] = [fields.text("Mode"), fields.text("Profile")];
  if (mode !== "custom" || profile === "") return mode === "default" ? "" : mode;
  // Go's clients send Base64. The specification describes JSON.
  return profile.includes("{") ? profile : Buffer.from(profile, "base64").toString();
};

const seccompToDocker = (value: string) => {
  if (isOwnProfile(value)) return { Mode: "custom", Profile: Buffer.from(value).toString("base64") };
  return value === "unconfined" && { Mode: value };
};

/** Returns the security options. Credential specs are left out: Docker only uses them on Windows. */
export const privilegesFromDocker = (fields: Fields): string[] => {
  const options: string[] = [];
  const context = fields.object("SELinuxContext");
  if (context.flag("Disable")) options.push("label=disable");
  for (const part of SELINUX_PARTS) if (context.text(part) !== "") options.push(labelPrefix(part) + context.text(part));
  const seccomp = seccompFromDocker(fields.object("Seccomp"));
  if (seccomp !== "") options.push(`seccomp=${seccomp}`);
  if (fields.object("AppArmor").text("Mode") === "disabled") options.push("apparmor=unconfined");
  if (fields.flag("NoNewPrivileges")) options.push("no-new-privileges");
  return options;
};

/** Empty if Docker's services have none of these security options. */
export const privilegesToDocker = (options: readonly string[]): Record<string, unknown> => {
  const valueAfter = (prefix: string): string =>
    options.find((option) => option.startsWith(prefix))?.slice(prefix.length) ?? "";
  const context = {
    Disable: options.includes("label=disable"),
    ...Object.fromEntries(SELINUX_PARTS.map((part) => [part, valueAfter(labelPrefix(part))])),
  };
  return omitEmpty({
    SELinuxContext: Object.values(context).some(Boolean) && context,
    Seccomp: seccompToDocker(seccompSetting(options)),
    AppArmor: options.includes("apparmor=unconfined") && { Mode: "disabled" },
    NoNewPrivileges: options.some(forbidsNewPrivileges),
  });
};

/** The privileges as Docker returns them after a client has written these, with the settings that have no effect. */
export const writtenPrivileges = (fields: Fields): Record<string, unknown> => {
  const credentials = fields.object("CredentialSpec");
  const modeOf = (name: string) => omitEmpty({ Mode: fields.object(name).text("Mode") });
  const sources = ["Config", "File", "Registry"].map((name) => [name, credentials.text(name)]);
  return {
    CredentialSpec: fields.has("CredentialSpec") ? Object.fromEntries(sources) : null,
    SELinuxContext: null,
    NoNewPrivileges: false,
    ...omitEmpty({ Seccomp: modeOf("Seccomp"), AppArmor: modeOf("AppArmor") }),
    ...privilegesToDocker(privilegesFromDocker(fields)),
  };
};
