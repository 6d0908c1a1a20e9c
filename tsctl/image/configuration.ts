/** The configuration of an image, as the image-spec defines it (config.md). */
export type ImageConfiguration = {
  readonly architecture?: string;
  readonly os?: string;
  readonly created?: string;
  readonly config?: unknown;
  readonly rootfs?: { readonly diff_ids?: readonly string[] };
  readonly history?: readonly HistoryEntry[] | null;
};

export type HistoryEntry = {
  readonly created?: string;
  readonly created_by?: string;
  readonly comment?: string;
  /** The step did not create a layer. */
  readonly empty_layer?: boolean;
};
