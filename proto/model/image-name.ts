/** The host in the name of an image. As in Docker, the first part is one if it can't be a part of a name on Docker Hub. */
export const registryOf = (image: string): string => {
  const [host = "", ...path] = image.split("/");
  return path.length > 0 && (/[.:]/.test(host) || host === "localhost") ? host : "docker.io";
};

/**
 * Whether an image only exists on nodes that it was loaded on. Names without a registry mean Docker Hub, so images that
 * are not from a registry have the prefix "localhost/". A registry on the host itself has a port: "localhost:5000/web".
 */
export const isLocalImage = (image: string): boolean => image.startsWith("localhost/");
