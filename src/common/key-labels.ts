/** The labels of the rows of grouped tables that have no value of their own. */
export const unsetLabel = '(not set)';
export const othersLabel = '(others)';
export const totalLabel = '(total)';

/** A label, or the result of quoting one. */
const labelPattern = /^"*\((?:not set|empty|others|total)\)"*$/;

/** Different values have different results: one that looks like a label is enclosed in double quotes. */
export function toKeyLabel(value: string | null): string {
  if (value === null) return unsetLabel;
  if (value === '') return '(empty)';
  return labelPattern.test(value) ? `"${value}"` : value;
}
