export { healthText } from "#proto/model/container.ts";
