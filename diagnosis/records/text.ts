// Numbers, times and sizes as text.

/** "7", "3.2", "640", "1.2k", "18k" */
export const short = (value: number): string => {
  if (value >= 9_950) return `${Math.round(value / 1_000)}k`;
  if (value >= 1_000) return `${(value / 1_000).toFixed(1)}k`;
  return value >= 10 || Number.isInteger(value) ? String(Math.round(value)) : value.toFixed(1);
};

/** "1 task", "3 tasks" */
export const count = (number: number, one: string, many = `${one}s`): string =>
  `${number} ${number === 1 ? one : many}`;

/** Shortens a text that is wider than `width`. `ofCharacter`: the average width of a character, in the same unit. */
export const fitted = (text: string, width: number, ofCharacter: number): string => {
  const most = Math.floor(width / ofCharacter);
  return text.length <= most ? text : `${text.slice(0, Math.max(1, most - 1))}…`;
};

const UNITS = ["B", "kB", "MB", "GB", "TB"];

/** "812 B", "1.2 MB" */
export const size = (bytes: number): string => {
  const power = Math.min(UNITS.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  const value = bytes / 1_000 ** power;
  return `${value < 10 && power > 0 ? value.toFixed(1) : Math.round(value)} ${UNITS[power]}`;
};

/** "8 s", "1 min 52 s", "24 min", "3 h 12 min", "12 days" */
export const duration = (ms: number): string => {
  const seconds = Math.max(0, Math.round(ms / 1_000));
  const [minutes, hours, days] = [60, 3_600, 86_400].map((unit) => Math.floor(seconds / unit)) as [
    number,
    number,
    number,
  ];
  if (days >= 2) return `${days} days`;
  if (hours >= 10) return `${hours} h`;
  if (hours > 0) return minutes % 60 === 0 ? `${hours} h` : `${hours} h ${minutes % 60} min`;
  if (minutes >= 10 || (minutes > 0 && seconds % 60 === 0)) return `${minutes} min`;
  return minutes > 0 ? `${minutes} min ${seconds % 60} s` : `${seconds} s`;
};

/** The time of the day in the browser's time zone: "15:02:41". */
export const clock = (ms: number): string => {
  const at = new Date(ms);
  return [at.getHours(), at.getMinutes(), at.getSeconds()].map((part) => String(part).padStart(2, "0")).join(":");
};

/** The day in the browser's time zone: "Tue May 26 2026". */
export const day = (ms: number): string => new Date(ms).toDateString();

/** An image without its registry and path: "web:42". */
export const shortImage = (image: string): string => image.slice(image.lastIndexOf("/") + 1);

export const percent = (part: number): string => `${Math.round(part * 100)} %`;

/** The name of a task. Those of global services end with the id of their node, which is shown beside them. */
export const taskName = (name: string): string => name.replace(/\.[a-z0-9]{25}$/, "");
