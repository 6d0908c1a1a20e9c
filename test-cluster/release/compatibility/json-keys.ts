/** The paths and types of all values in parsed JSON, such as ".spec.ports[].target number". */
export const jsonKeys = (value: unknown, path = ""): string[] => {
  if (typeof value !== "object" || value === null) return [`${path} ${value === null ? "null" : typeof value}`];
  if (Array.isArray(value)) return value.flatMap((item) => jsonKeys(item, `${path}[]`));
  return Object.entries(value).flatMap(([key, item]) => jsonKeys(item, `${path}.${key}`));
};
