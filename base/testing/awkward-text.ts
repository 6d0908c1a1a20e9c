import * as fc from "fast-check";

const SPECIAL = [..."\"'`\\*?$;&|#%+=,:(){}[]<>!~-. \t\n\r\0\u00a0\u2028é", "\\n", "\\040", "$(x)", "--"];

/** Short texts with the characters that mean something to shells, nft and the files in /etc. */
export const awkwardText: fc.Arbitrary<string> = fc.string({
  unit: fc.oneof(fc.constantFrom(...SPECIAL), fc.constantFrom(..."abt0")),
  minLength: 1,
  maxLength: 5,
});

/** Without zero bytes, which no argument of a program can have. */
export const awkwardArgument: fc.Arbitrary<string> = awkwardText.filter((text) => !text.includes("\0"));

/** What a writer returns. Undefined if it refuses its input as `invalid`. */
export const unlessRefused = <T>(write: () => T): T | undefined => {
  try {
    return write();
  } catch (error) {
    if ((error as { readonly code?: unknown }).code === "invalid") return undefined;
    throw error;
  }
};
