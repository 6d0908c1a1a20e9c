// Tells from names whether a writable folder holds code, which must follow each release, or data, which no release may replace.
// Code that is taken for data would silently stay old. So any sign of both leaves the choice to the user.

/** `mixed` has code or settings, which programs may also write or keep among their data. `unknown` has no sign at all. */
export type Nature = "code" | "data" | "mixed" | "unknown";

/** Only the folder of a database or a similar server has one of these. Its settings and plugins are data too. */
const OF_SERVER =
  /(^|\/)(PG_VERSION|ibdata1|aria_log_control|WiredTiger|dump\.rdb|appendonlydir|appendonly\.aof|\.minio\.sys|chunks_head|grafana\.db|influxd\.bolt|mnesia|node\.lock|meta\.properties)\/?$/;
const DATA_FILE = /(?<!Thumbs)\.(db|sqlite3?|duckdb|bolt|mdb|rdb|aof|ibd)$|(^|\/)acme\.json$/;
const DATA_FOLDER = /(^|\/)uploads?\/$|^storage\/$/;

const PROGRAM =
  /\.([cm]?[jt]sx?|vue|svelte|py|rb|php|pl|lua|go|rs|java|kt|scala|cs|exs?|r|c|cpp|sh|bash|sql|html?|s?css|jar|war|class|dll|so|wasm|j2|tmpl|tpl|twig)$|(^|\/)(Dockerfile|Makefile)$/i;
const SETTINGS = /\.(ya?ml|json|toml|xml|ini|conf|config|cfg|cnf|properties|env|hcl|template)$|(^|\/)Caddyfile$/i;

const DATA_NAME =
  /(^|[-_.])(uploads?|media|storage|attachments|backups?|dumps|logs?|cache|letsencrypt|acme)$|(^|[-_.]|pg|db)data$/i;
const SERVER_NAME = /^\.?(db|database|mysql|mariadb|postgres(ql)?|mongo(db)?|redis|minio)$/i;
const DATA_TARGET = /^\/(data|bitnami|var\/(lib|log|cache|spool|mail))(\/|$)/;
const SETTINGS_TARGET = /(^|\/)(etc|conf\.d|docker-entrypoint[\w.-]*)(\/|$)/;

const lastName = (path: string): string => path.slice(path.lastIndexOf("/") + 1);

/** Where a folder is in the project, and where containers write to it. */
export type Places = { readonly path: string; readonly targets: readonly string[] };

const isDataTarget = (target: string): boolean => DATA_TARGET.test(target) || DATA_NAME.test(lastName(target));

const isSettingsPlace = ({ targets }: Places): boolean =>
  targets.every((target) => SETTINGS_TARGET.test(target) && !isDataTarget(target));

export const isDataPlace = (places: Places): boolean =>
  places.targets.some(isDataTarget) ||
  (!isSettingsPlace(places) && [DATA_NAME, SERVER_NAME].some((pattern) => pattern.test(lastName(places.path))));

/** @param entries paths in the folder. Those of folders end with a slash */
export const natureOf = (places: Places, entries: readonly string[]): Nature => {
  const servers = entries.filter((entry) => OF_SERVER.test(entry)).map((entry) => entry.replace(/[^/]+\/?$/, ""));
  const others = entries.filter((entry) => !servers.some((folder) => entry.startsWith(folder)));
  const has = (pattern: RegExp): boolean => others.some((entry) => pattern.test(entry));
  if (servers.length > 0 || has(DATA_FILE) || has(DATA_FOLDER) || isDataPlace(places))
    return has(PROGRAM) || has(SETTINGS) ? "mixed" : "data";
  if (has(PROGRAM) || isSettingsPlace(places)) return "code";
  return has(SETTINGS) ? "mixed" : "unknown";
};

/** Nearly all other files that are mounted by themselves are settings. */
export const isDataFile = (path: string): boolean => DATA_FILE.test(path) || path.endsWith(".log");
