// What containers inherit from their image, as the image's configuration has it (config.md of the OCI image-spec).

export type ImageConfig = {
  readonly Env?: readonly string[] | null;
  readonly Cmd?: readonly string[] | null;
  readonly Entrypoint?: readonly string[] | null;
  readonly WorkingDir?: string;
  readonly User?: string;
  readonly Labels?: Readonly<Record<string, string>> | null;
  readonly ExposedPorts?: Readonly<Record<string, unknown>> | null;
  readonly Volumes?: Readonly<Record<string, unknown>> | null;
  readonly StopSignal?: string;
  readonly Healthcheck?: Readonly<Record<string, unknown>>;
};

/** @param text the configuration as JSON, from InspectImage */
export const parseImageConfig = (text: string): ImageConfig => JSON.parse(text).config ?? {};
