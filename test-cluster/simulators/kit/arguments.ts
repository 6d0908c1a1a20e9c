/** Parses an amount of work. Zero or a typing error would make a run pass without testing anything. */
export const positiveNumber = (name: string, text: string): number => {
  const value = Number(text);
  if (!Number.isFinite(value) || value <= 0) throw new Error(`${name} must be a positive number, but is "${text}"`);
  return value;
};
