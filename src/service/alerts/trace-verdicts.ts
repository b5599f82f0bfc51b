/** Evaluates one trace for a trace rule, as of the deadlines of its triggers (rules AL2 and AL3 in docs/protocol.md). */
import { QuorateError } from '../../common/errors.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { compileSpanCondition, type SpanMatcher } from '../../query/filter/span-matcher.ts';
import { toStoredRecordCondition } from '../../query/filter/stored-record-condition.ts';
import { TraceMatcher } from '../../query/filter/trace-matcher.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import type { BlockAddress, ReadView } from '../../query/read-view.ts';
import { visitTraceSpans } from '../../query/spans/block-spans.ts';
import { readTraceSpans } from '../../query/spans/trace-spans.ts';
import { allTime } from '../../query/time/time-range.ts';
import type { AlertLog } from './alert-log.ts';
import { listTraceConjuncts, type TraceRule } from './alert-rule.ts';

export interface Firing {
  readonly deadlineMs: number;
  /** Whether the trace also matches at the end of the log. */
  readonly isMatching: boolean;
  /** The trace's first entry. */
  readonly firstIndex: number;
}

/** `incomplete`: the readable part of the trace does not decide. Null: it does not fire in this range. */
export type Verdict = Firing | 'incomplete' | null;

/** The triggers in (afterIndex, lastIndex] are evaluated. Those in (startIndex, afterIndex] have been before. */
export type TriggerRange = Readonly<Record<'startIndex' | 'afterIndex' | 'lastIndex', number>>;

interface TimedBlock extends BlockAddress {
  readonly timeMs: number;
}

/** `refuted` and `incomplete` are the two ways not to match: an unwanted span is present, or something is missing. */
type Outcome = 'matching' | 'refuted' | 'incomplete';

/** A trace with this many blocks is expensive enough to remember that it can no longer fire. */
const minRememberedBlocks = 16;
const maxRememberedTraces = 1_000;
/** Bounds the repeated reads of one trace, for a query whose result can change more than twice as the trace grows. */
const maxLinearBlockReads = 100_000;

/** The traces that no trigger after the given entry can fire. */
const settledTraces = new WeakMap<TraceRule, Map<string, number>>();

const hasNegation = (condition: SpanCondition): boolean =>
  condition.kind === 'not' || ('operands' in condition && [condition.operands].flat().some(hasNegation));

/** Whether no later log record can keep a span from meeting the condition. */
export const isStableCondition = (spans: SpanCondition): boolean =>
  !hasNegation(spans) || toRecordCondition(spans, { includesNegated: true }) === null;

/** Whether a conjunct can change its value only once as a trace grows. */
const isMonotonic = (conjunct: TraceCondition): boolean =>
  conjunct.kind === 'duration' ? conjunct.operator !== '=' : 'spans' in conjunct && isStableCondition(conjunct.spans);

/** Whether a monotonic conjunct holds at first, and can only become false. */
const isProhibition = (conjunct: TraceCondition): boolean =>
  conjunct.kind === 'none' || (conjunct.kind === 'duration' && conjunct.operator.startsWith('<'));

export class TraceVerdicts {
  readonly #log: AlertLog;
  readonly #rule: TraceRule;
  readonly #view: ReadView;
  /** Tests the conjuncts that cannot become true again. Null if there are none. */
  readonly #prohibitions: TraceMatcher | null;
  readonly #requirements: TraceMatcher;
  /** Whether a trace goes from `incomplete` to `matching` to `refuted`, and never back. */
  readonly #isMonotonic: boolean;
  readonly #spanMatcher: SpanMatcher;
  readonly #recordMatcher: SpanMatcher | null;

  constructor(log: AlertLog, view: ReadView, rule: TraceRule) {
    const spans = getPrimarySpanCondition(rule.traces);
    const [records, conjuncts] = [toRecordCondition(spans), listTraceConjuncts(rule.traces)];
    const prohibitions = conjuncts.filter((conjunct) => isMonotonic(conjunct) && isProhibition(conjunct));
    const compile = (operands: readonly TraceCondition[]) => new TraceMatcher({ kind: 'and', operands }, allTime);
    this.#log = log;
    this.#rule = rule;
    this.#view = view;
    this.#prohibitions = prohibitions.length === 0 ? null : compile(prohibitions);
    this.#requirements = compile(conjuncts.filter((conjunct) => !prohibitions.includes(conjunct)));
    this.#isMonotonic = conjuncts.every(isMonotonic);
    this.#spanMatcher = compileSpanCondition(spans);
    this.#recordMatcher = records && compileSpanCondition(toStoredRecordCondition(records));
  }

  /** A trace fires at the first deadline at which it matches. Returns null unless that trigger is in the range. */
  async findFiring(traceId: string, range: TriggerRange): Promise<Verdict> {
    if ((settledTraces.get(this.#rule)?.get(traceId) ?? Infinity) <= range.afterIndex) return null;
    const read = await this.#readTrace(traceId, (id, blocks) => this.#findFiring(id, blocks, range));
    if (read === null || read === 'incomplete') return read;
    const { result, isWhole } = read;
    if (result === 'settled') return null;
    return isWhole || (result !== null && this.#isProvenByPart) ? result : 'incomplete';
  }

  /** Returns whether a trace that matched at `matchedIndex` still matches, or null if it has been deleted. */
  async recheck(traceId: string, matchedIndex: number): Promise<boolean | 'incomplete' | null> {
    const read = await this.#readTrace(traceId, async (id, blocks, isWhole) =>
      isWhole && blocks.every(({ index }) => index <= matchedIndex) ? 'matching' : this.#evaluate(id, blocks),
    );
    if (read === null || read === 'incomplete') return read;
    const { result, isWhole } = read;
    const isDecided = isWhole || result === 'refuted' || (result === 'matching' && this.#isProvenByPart);
    return isDecided ? result === 'matching' : 'incomplete';
  }

  /** Whether expired spans cannot undo a match of the remaining ones. */
  get #isProvenByPart(): boolean {
    return this.#isMonotonic && this.#prohibitions === null;
  }

  /** Passes the blocks that have not expired to `read`. Resolves with null if the trace has been deleted. */
  async #readTrace<Result>(
    traceId: string,
    read: (id: Buffer, blocks: readonly BlockAddress[], isWhole: boolean) => Promise<Result>,
  ): Promise<{ readonly result: Result; readonly isWhole: boolean } | 'incomplete' | null> {
    const [log, id] = [this.#log, Buffer.from(traceId, 'hex')];
    const blocks = await log.findBlocks(id);
    const isWhole = (): boolean => (blocks[0]?.index ?? 0) > log.baseIndex;
    const retained = blocks.filter(({ index }) => index > log.baseIndex);
    const outcome = await read(id, retained, isWhole()).then(
      (result) => ({ result, isWhole: isWhole() }),
      (error: unknown) => {
        // A retry would fail too, so one such trace would block the rule.
        if (error instanceof QuorateError && error.code === 'too-large') return 'incomplete' as const;
        throw error;
      },
    );
    return log.isDeleted(traceId, this.#rule.tenant) ? null : outcome;
  }

  /** `settled`: the trace has been refuted in time, or has fired before, whatever its expired spans were. */
  async #findFiring(
    traceId: Buffer,
    addresses: readonly BlockAddress[],
    { startIndex, afterIndex, lastIndex }: TriggerRange,
  ): Promise<Firing | 'settled' | null> {
    const { afterMs } = this.#rule;
    const blocks: TimedBlock[] = [];
    for (const address of addresses) {
      const block = await this.#log.blockCache.open(address.source, address.index);
      if (block !== null) blocks.push({ ...address, timeMs: block.timeMs });
    }
    const outcomesByBlockCount = new Map<number, Outcome>();
    let blockReads = 0;
    const evaluateAt = async (deadlineMs: number): Promise<Outcome> => {
      const count = 1 + blocks.findLastIndex(({ timeMs }) => timeMs <= deadlineMs);
      const known = outcomesByBlockCount.get(count);
      if (known !== undefined) return known;
      if (!this.#isMonotonic && blockReads > maxLinearBlockReads)
        throw new QuorateError('too-large', 'the trace has too many blocks');
      blockReads += count;
      const outcome = await this.#evaluate(traceId, blocks.slice(0, count));
      outcomesByBlockCount.set(count, outcome);
      return outcome;
    };
    const settle = (): 'settled' => {
      if (blocks.length >= minRememberedBlocks) this.#remember(traceId.toString('hex'), lastIndex);
      return 'settled';
    };
    const candidates = blocks.filter(({ index }) => index > afterIndex && index <= lastIndex);
    const [first] = candidates;
    if (first === undefined) return null;
    // Most traces are complete before their first possible deadline, so one evaluation rules them out.
    if ((await evaluateAt(first.timeMs + afterMs)) === 'refuted') return settle();
    const deadlineMs = await this.#findMatchingDeadline(traceId, candidates, evaluateAt);
    if (deadlineMs === null) return null;
    const earlierBlocks = blocks.filter(({ index }) => index > startIndex && index <= afterIndex);
    if ((await this.#findMatchingDeadline(traceId, earlierBlocks, evaluateAt)) !== null) return settle();
    const isMatching = (await evaluateAt(Infinity)) === 'matching';
    return { deadlineMs, isMatching, firstIndex: (blocks[0] ?? first).index };
  }

  /** Returns the first deadline at which the trace matches, among the triggers in some of its blocks. */
  async #findMatchingDeadline(
    traceId: Buffer,
    blocks: readonly TimedBlock[],
    evaluateAt: (deadlineMs: number) => Promise<Outcome>,
  ): Promise<number | null> {
    const getDeadlineMs = (position: number): number => (blocks[position] as TimedBlock).timeMs + this.#rule.afterMs;
    let low = 0;
    // A binary search skips the blocks at whose deadlines something is still missing. It tries both ends first.
    for (let high = this.#isMonotonic ? blocks.length : 0; low < high;) {
      const middle = low === 0 ? 0 : high === blocks.length ? high - 1 : (low + high) >> 1;
      if ((await evaluateAt(getDeadlineMs(middle))) === 'incomplete') low = middle + 1;
      else high = middle;
    }
    for (let position = low; position < blocks.length; position += 1) {
      if (!(await this.#hasTrigger(traceId, blocks[position] as TimedBlock))) continue;
      const outcome = await evaluateAt(getDeadlineMs(position));
      if (outcome !== 'incomplete') return outcome === 'matching' ? getDeadlineMs(position) : null;
    }
    return null;
  }

  #remember(traceId: string, index: number): void {
    const indexes = settledTraces.get(this.#rule) ?? new Map<string, number>();
    if (indexes.size >= maxRememberedTraces) indexes.clear();
    settledTraces.set(this.#rule, indexes.set(traceId, index));
  }

  async #hasTrigger(traceId: Buffer, { source, index }: BlockAddress): Promise<boolean> {
    const block = await this.#log.blockCache.open(source, index);
    if (block === null) return false;
    let hasTrigger = false;
    await this.#view.executor.run(
      visitTraceSpans(
        block,
        { traceId, visibility: this.#view.visibility.select('both') },
        ({ scope, bytes, fields }) => {
          const matcher = isRecordScope(scope) ? this.#recordMatcher : this.#spanMatcher;
          hasTrigger ||= matcher?.forScope(scope).matches(bytes, fields) === true;
        },
      ),
    );
    return hasTrigger;
  }

  async #evaluate(traceId: Buffer, blocks: readonly BlockAddress[]): Promise<Outcome> {
    const view = { ...this.#view, findBlocks: async () => [...blocks] };
    const job = await readTraceSpans(view, traceId, this.#log.blockCache);
    const [prohibitions, requirements] = [this.#prohibitions, this.#requirements];
    const evaluate = function* (): Generator<void, Outcome, void> {
      const spans = yield* job;
      if (prohibitions !== null && spans.length > 0) {
        yield* prohibitions.evaluate(spans);
        if (prohibitions.rank === null) return 'refuted';
      }
      yield* requirements.evaluate(spans);
      return requirements.rank === null ? 'incomplete' : 'matching';
    };
    return view.executor.run(evaluate());
  }
}
