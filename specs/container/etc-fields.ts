// Fields of /etc/hosts and /etc/resolv.conf. These files have no quoting, so a text that is not one field is refused.
import { fieldError } from "#base/errors.ts";
import { isNot } from "#proto/model/reasons.ts";

export const FIELD_REMEDY = "Remove spaces, line breaks and #";

export const isEtcField = (text: string): boolean => !/[\s#\p{Cc}]/u.test(text);

/** Throws `invalid` unless each text is one field of the file. */
export const checkEtcFields = (file: string, texts: readonly string[]): void => {
  const wrong = texts.find((text) => !isEtcField(text));
  if (wrong !== undefined) throw fieldError("invalid", file, isNot(wrong, "one word"), FIELD_REMEDY);
};

/** A line of /etc/hosts, without its end. Throws `invalid`. */
export const hostsLine = (address: string, names: readonly string[]): string => {
  checkEtcFields("/etc/hosts", [address, ...names]);
  return `${address}\t${names.join(" ")}`;
};
