import { fieldError, TswarmError } from "#base/errors.ts";

/**
 * Converts what reading or unpacking an archive throws. Errors of system calls, such as ENOSPC, become `internal`. All
 * others mean that the archive is damaged and become `invalid`.
 */
export const archiveError = (thrown: unknown): TswarmError => {
  if (thrown instanceof TswarmError) return thrown;
  const error = thrown as NodeJS.ErrnoException;
  if (error.code === "ENAMETOOLONG")
    return fieldError(
      "invalid",
      "archive",
      "it has a file whose name is too long",
      "Create it with shorter names",
      thrown,
    );
  if (error.syscall !== undefined)
    return new TswarmError("internal", `failed to load image: ${error.message}`, { cause: thrown });
  const reason = `it is damaged, truncated or not a tar archive (${error.message})`;
  return fieldError("invalid", "archive", reason, "Copy or save the archive again", thrown);
};
