/** Lists the traces behind one cell's usage report, so that a gateway can find those that other cells store too. */
import type { UsageSources } from '../../common/api-types.ts';

const maxTraces = 20_000;
const maxResponses = 50_000;

export class UsageSourceCollector {
  readonly #excludedIds: ReadonlySet<string>;
  readonly #traceIds = new Set<string>();
  readonly #responses: UsageSources['responses'][number][] = [];
  #isComplete = true;

  constructor(excludedIds: readonly string[]) {
    this.#excludedIds = new Set(excludedIds);
  }

  /** Returns false if the trace must not be counted. */
  addTrace(traceId: string): boolean {
    if (this.#excludedIds.has(traceId)) return false;
    if (this.#traceIds.size < maxTraces) this.#traceIds.add(traceId);
    else this.#isComplete = false;
    return true;
  }

  addResponse(response: UsageSources['responses'][number]): void {
    if (this.#responses.length < maxResponses) this.#responses.push(response);
    else this.#isComplete = false;
  }

  /** Returns null if the list is incomplete. */
  result(): UsageSources | null {
    return this.#isComplete ? { traceIds: [...this.#traceIds], responses: this.#responses } : null;
  }
}
