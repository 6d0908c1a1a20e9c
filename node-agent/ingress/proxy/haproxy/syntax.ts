// Pieces of HAProxy's configuration that several groups of rules use.

/** In the order in which entries are added, so that a request finds all that an entry refers to. Removal goes backwards. */
export const MAPS = [
  "node",
  "trusted",
  "challenges",
  "sources",
  "canaries",
  "unsampled",
  "held",
  "routes",
  "restricted",
  "hosts",
  "simple-https",
  "simple-http",
] as const;
export type MapName = (typeof MAPS)[number];

/** HAProxy's path of a file in the proxy's folder. It gets the folder as descriptor 4, because it may not enter its parents. */
export const inFolder = (name: string): string => `/proc/self/fd/4/${name}`;
export const mapFile = (map: MapName): string => `${map}.map`;
export const mapPath = (map: MapName): string => inFolder(mapFile(map));

export const answer = (status: number, text: string): string =>
  `status ${status} content-type text/plain hdr cache-control no-store lf-string "${text}\\n"`;

export const found = (sample: string): string => `{ ${sample} -m found }`;

/**
 * The fields of a value in the map "routes". `http` and `https` are the backend again, if requests with that scheme need no
 * further rule. "-" stands for none.
 */
export const ROUTE_FIELDS = [
  "backend",
  "scheme",
  "sources",
  "depth",
  "cookiePath",
  "http",
  "https",
  "redirect",
  "prefix",
  "users",
  "poolKey",
] as const;
export type RouteField = (typeof ROUTE_FIELDS)[number];

export const field = (name: RouteField): string => `field(${ROUTE_FIELDS.indexOf(name) + 1},|)`;

/** A field of the request's route. */
export const ofRoute = (name: RouteField): string => `var(txn.route),${field(name)}`;
