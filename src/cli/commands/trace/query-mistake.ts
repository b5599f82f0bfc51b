/** Shows where the mistake in a query is, from what the node said of it. */
import { ApiRequestError } from '../../client/fetch-json.ts';
import { sanitize, getDisplayWidth, truncateToWidth } from '../../output/terminal-text.ts';

/** Characters of a long query that are shown before the mistake. */
const before = 30;
/** Room for whole trace ids and most names. */
export const widthWithoutTerminal = 200;

/** Ends a command whose query has a mistake. Throws `error` if it does not say where the mistake is. */
export function tellMistake(query: string, error: unknown): void {
  const mistake = renderMistake(query, error, process.stderr.columns ?? widthWithoutTerminal);
  if (mistake === null) throw error;
  process.stderr.write(`${mistake}\n`);
  process.exitCode = 1;
}

/** The query and a line of carets under its wrong part, and then what is wrong; null if `error` does not say where. */
function renderMistake(query: string, error: unknown, width: number): string | null {
  if (!(error instanceof ApiRequestError)) return null;
  const { position, length, message = 'The query has a mistake', suggestion } = error.details;
  if (typeof position !== 'number') return null;
  const end = position + (typeof length === 'number' ? length : 1);
  const lead = [...sanitize(query.slice(0, position))];
  const shown = lead.length > before ? `…${lead.slice(-before).join('')}` : lead.join('');
  const wrong = sanitize(query.slice(position, end));
  const carets = '^'.repeat(Math.max(1, getDisplayWidth(wrong)));
  const hint = typeof suggestion === 'string' ? ` Did you mean ${sanitize(suggestion)}?` : '';
  return [
    truncateToWidth(shown + wrong + sanitize(query.slice(end)), width),
    truncateToWidth(' '.repeat(getDisplayWidth(shown)) + carets, width),
    `${message}.${hint}`,
  ].join('\n');
}
