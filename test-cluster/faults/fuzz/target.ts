// A fuzz target: a decoder with valid sample inputs.
import { TswarmError } from "#base/errors.ts";

export type Target = {
  readonly name: string;
  /** The number of mutated inputs with FUZZ_SECONDS=60. Choose it so that they take a few seconds. */
  readonly inputs: number;
  /** Set to false if the decoder may reject the samples, because they only serve as a starting point. */
  readonly strict?: false;
  /** Typical parts of its inputs, for text formats. */
  readonly dictionary?: readonly string[];
  readonly open: () => Promise<OpenTarget>;
};
export type OpenTarget = {
  readonly samples: readonly Uint8Array[];
  /** Decodes the input. Errors that `isClear` does not accept are findings. */
  readonly run: (input: Buffer) => unknown;
  readonly close?: () => void;
};

/** Whether the error was raised on purpose: it has a code, and is not just a wrapped internal error. */
export const isClear = (error: unknown): boolean =>
  error instanceof TswarmError && !(error.cause instanceof Error && error.message === error.cause.message);
