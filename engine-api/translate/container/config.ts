// `POST /commit` may have settings for the new image in Docker's JSON.

const quote = (text: string): string => `"${text.replaceAll(/[\\"$]/g, "\\$&").replaceAll("\n", "\\\n")}"`;

const textsOf = (value: unknown): string[] =>
  Array.isArray(value) ? value.filter((item) => typeof item === "string") : [];
const objectOf = (value: unknown): Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null ? (value as Record<string, unknown>) : {};

/** Returns the instructions of a Dockerfile that have the same effect as these settings. Empty ones have none. */
export const instructionsOf = (config: Readonly<Record<string, unknown>>): string[] => {
  const command = (name: string, value: unknown): string[] =>
    textsOf(value).length > 0 ? [`${name} ${JSON.stringify(value)}`] : [];
  const text = (name: string, value: unknown): string[] =>
    typeof value === "string" && value !== "" ? [`${name} ${value}`] : [];
  return [
    ...textsOf(config.Env).map((line) => {
      const at = line.indexOf("=");
      return `ENV ${line.slice(0, at)}=${quote(line.slice(at + 1))}`;
    }),
    ...Object.entries(objectOf(config.Labels)).map(([key, value]) => `LABEL ${quote(key)}=${quote(String(value))}`),
    ...Object.keys(objectOf(config.ExposedPorts)).map((port) => `EXPOSE ${port}`),
    ...Object.keys(objectOf(config.Volumes)).map((path) => `VOLUME ${JSON.stringify([path])}`),
    ...command("ENTRYPOINT", config.Entrypoint),
    ...command("CMD", config.Cmd),
    ...text("USER", config.User),
    ...text("WORKDIR", config.WorkingDir),
    ...text("STOPSIGNAL", config.StopSignal),
  ];
};
