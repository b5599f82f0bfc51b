/** Asks for the traces of AI agents that a list of conversations is made of. They come as the node finds them. */
import type { RankedTrace } from '../../../src/common/http-answers.ts';
import { getLines, type Parameters } from '../../api.ts';
import { isTrace } from '../traces/search.ts';

export interface FoundTraces {
  /** Those of earlier pages, too. */
  readonly traces: readonly RankedTrace[];
  /** Where the next page begins; null: there is none. */
  readonly next: string | null;
  /** Nothing older was looked at; null: everything was. */
  readonly searchedTo: string | null;
}

const tracesOnPage = 200;

/** `before`: the page before; null: this is the first. `takePart` gets what is there by now. */
export async function askConversations(
  asked: Parameters,
  before: FoundTraces | null,
  { stop, takePart }: { readonly stop: AbortSignal; readonly takePart: (part: FoundTraces) => void },
): Promise<FoundTraces> {
  const parameters = { ...asked, turns: 'true', limit: tracesOnPage, after: before?.next };
  let traces = before?.traces ?? [];
  for await (const line of getLines('/api/v1/traces', parameters, stop)) {
    if (!isTrace(line)) return { ...(line as Omit<FoundTraces, 'traces'>), traces };
    traces = [...traces, line];
    takePart({ traces, next: null, searchedTo: null });
  }
  throw new Error('The node did not finish the search: try again.');
}
