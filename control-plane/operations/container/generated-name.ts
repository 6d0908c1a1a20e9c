/** Generates a name such as "tools-k3j9x2" from the image's name and the id of the service or container. */
export const generatedName = (image: string, id: string): string => {
  const base = (image.split("/").at(-1) ?? "").split(/[:@]/)[0]!.toLowerCase();
  const clean = base.replace(/[^a-z0-9-]+/g, "-").replace(/^-+/, "");
  return `${clean.slice(0, 40) || "container"}-${id.slice(0, 6)}`;
};
