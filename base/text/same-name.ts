/**
 * Returns the form in which names are compared. DNS ignores the case of ASCII letters (RFC 4343), so names of services,
 * networks, containers and nodes that differ only in case are equal.
 */
export const nameKey = (name: string): string => name.toLowerCase();

export const isSameName = (a: string, b: string): boolean => nameKey(a) === nameKey(b);
