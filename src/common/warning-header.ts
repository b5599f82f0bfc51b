/** `Quorate-Warnings` carries the warnings of a response whose body has no place for them. */
import { listHeaderItems, type ResponseHeaders } from './gap-encoding.ts';

const warningsHeader = 'quorate-warnings';
/** By default, nginx rejects a response with more than 4 KiB of headers. */
const maxHeaderLength = 2_000;

const encodeWarning = (warning: string): string =>
  warning.toWellFormed().replaceAll(/[^ -~]+|[%,]/g, encodeURIComponent);

/** Replaces the warnings that do not fit with their number. */
export function formatWarningHeader(warnings: readonly string[]): Record<string, string> {
  let length = 0;
  const items = warnings.map(encodeWarning).filter((item) => (length += item.length + 2) <= maxHeaderLength);
  if (items.length < warnings.length) items.push(`Further warnings: ${warnings.length - items.length}.`);
  return items.length === 0 ? {} : { [warningsHeader]: items.join(', ') };
}

export const parseWarningHeader = (headers: ResponseHeaders): string[] =>
  listHeaderItems(headers, warningsHeader).map(decodeURIComponent);
