/** Turns the flags of `quorate trace delete` into conditions that each fit into one request. */
import { ConfigError } from '../../../config/settings.ts';
import { quoteQueryString } from '../../../query/language/keywords.ts';
import { readValueFile } from './list-files.ts';

export interface DeletionSelection {
  /** A trace is selected if it matches any of them. */
  readonly conditions: readonly string[];
  /** Whether the command wrote the conditions, so that they need no check for mistakes. */
  readonly isVerbatim: boolean;
}

/** A gateway expands aliases, and a node adds tests for hashes, so a batch stays well below the limits of a query. */
const maxBatchTerms = 100;
const maxBatchBytes = 4_096;

function joinInBatches(terms: readonly string[]): string[] {
  const batches: string[][] = [];
  let bytes = Infinity;
  for (const term of terms) {
    bytes += Buffer.byteLength(term);
    if (bytes > maxBatchBytes || batches.at(-1)?.length === maxBatchTerms) {
      batches.push([]);
      bytes = Buffer.byteLength(term);
    }
    batches.at(-1)?.push(term);
  }
  return batches.map((batch) => batch.join(' or '));
}

export const selectTraceIds = (traceIds: readonly string[]): DeletionSelection => ({
  conditions: joinInBatches(traceIds.map((id) => `trace:${id}`)),
  isVerbatim: true,
});

/** Each value selects what `KEY=VALUE` does in a search. Throws `ConfigError`. */
export function selectValues(path: string, key: string): DeletionSelection {
  if (!/^(?:[\p{L}\p{N}_.@][^\s"'(){}:=!<>~*]*|"[^"\\]+")$/u.test(key))
    throw new ConfigError(
      '--values-key must be the name of an attribute, such as user.id. Quote a name with spaces or operators',
    );
  // Only an unquoted value matches numbers and booleans too.
  const formatValue = (value: string): string => (/^[\w.+-]+$/.test(value) ? value : quoteQueryString(value));
  const terms = readValueFile(path, key).map((value) => `${key}=${formatValue(value)}`);
  return { conditions: joinInBatches(terms), isVerbatim: true };
}
