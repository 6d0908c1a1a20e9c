export { syncFilesystem } from "#base/linux/files.ts";
export * from "#base/linux/special-files.ts";
