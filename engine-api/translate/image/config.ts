// The configuration of an image, as the OCI image-spec (config.md) and Docker define it.

/** What containers inherit from their image. */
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

export type HistoryEntry = {
  readonly created?: string;
  readonly created_by?: string;
  readonly comment?: string;
  /** The step did not create a layer. */
  readonly empty_layer?: boolean;
};

export type ImageConfiguration = {
  readonly architecture?: string;
  readonly variant?: string;
  readonly os?: string;
  readonly created?: string;
  readonly author?: string;
  readonly comment?: string;
  readonly config?: ImageConfig | null;
  readonly rootfs?: { readonly diff_ids?: readonly string[] };
  readonly history?: readonly HistoryEntry[] | null;
};

/** @param text the configuration as JSON, from InspectImage */
export const parseImageConfig = (text: string): ImageConfig => JSON.parse(text).config ?? {};
