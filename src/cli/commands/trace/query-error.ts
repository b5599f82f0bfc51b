/** Displays an error in a query, at the position that the node reported. */
import { ApiRequestError } from '../../client/fetch-json.ts';
import { sanitizeForTerminal, getDisplayWidth, truncateToWidth } from '../../output/terminal-text.ts';

/** The number of characters of a long query that are shown before the error. */
const contextCharacters = 30;
/** The width in columns when the output is not a terminal. It is enough for full trace IDs and most names. */
export const defaultTableWidth = 200;

/** Prints a query error, and sets the exit code to 1. Rethrows `error` if it has no position. */
export function reportQueryError(query: string, error: unknown): void {
  const renderedError = renderQueryError(query, error, process.stderr.columns ?? defaultTableWidth);
  if (renderedError === null) throw error;
  process.stderr.write(`${renderedError}\n`);
  process.exitCode = 1;
}

/** Renders the query, carets under the invalid part, and the message. Returns null if `error` has no position. */
function renderQueryError(query: string, error: unknown, width: number): string | null {
  if (!(error instanceof ApiRequestError)) return null;
  const { position, length, message = 'invalid query', suggestion } = error.details;
  if (typeof position !== 'number') return null;
  const end = position + (typeof length === 'number' ? length : 1);
  const prefixCharacters = [...sanitizeForTerminal(query.slice(0, position))];
  const prefix =
    prefixCharacters.length > contextCharacters
      ? `…${prefixCharacters.slice(-contextCharacters).join('')}`
      : prefixCharacters.join('');
  const invalidPart = sanitizeForTerminal(query.slice(position, end));
  const carets = '^'.repeat(Math.max(1, getDisplayWidth(invalidPart)));
  const hint = typeof suggestion === 'string' ? ` Did you mean ${sanitizeForTerminal(suggestion)}?` : '';
  return [
    truncateToWidth(prefix + invalidPart + sanitizeForTerminal(query.slice(end)), width),
    truncateToWidth(' '.repeat(getDisplayWidth(prefix)) + carets, width),
    `${message}.${hint}`,
  ].join('\n');
}
