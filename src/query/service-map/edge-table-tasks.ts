/** The tasks that compute and merge edge tables. */
import { toFineBucket } from '../../common/duration-buckets.ts';
import { minuteMs, nsPerMinute } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import type { Task } from '../../platform/compute.ts';
import type { TimeRange } from '../../store/blocks/block-summary.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { hasDurations, type SpanLabels, toCallLabels, toJoinRole } from './call-labels.ts';
import { type CallSpans, getSpanFingerprint, isRootSpan, spanNumbers, spanWords } from './call-spans-task.ts';
import { decodeEdgeTable, EdgeTableWriter, type PeriodSum, type TableLabels } from './edge-table.ts';
import { type JoinedLinks, type JoinRole, SpanJoin } from './span-join.ts';

export interface EdgeTableInput {
  /** The positions of the table's entries. */
  readonly first: number;
  readonly last: number;
  /** The spans of those entries, and the earlier spans of their traces, in log order. */
  readonly spans: CallSpans;
  readonly earlierSpans: readonly CallSpans[];
  /** The traces of which `earlierSpans` has only some spans. */
  readonly truncatedTraces: readonly Fingerprint[];
  /** No period of the table lies partly in this range. */
  readonly time: TimeRangeNs;
}

export interface EdgeTableOutput {
  readonly bytes: Uint8Array;
  /** Includes the start times of all spans. */
  readonly times: TimeRange;
}

export const edgeTableTask: Task<EdgeTableInput, EdgeTableOutput> = {
  name: 'edge-table',
  *run(input, { codec }) {
    const join = new TableJoin(input);
    yield* join.run();
    return { bytes: yield* join.writer.encode(codec), times: join.times };
  },
};

interface MergeInput {
  readonly tables: readonly Uint8Array[];
  readonly periodMinutes: number;
}

/** The tables must cover consecutive ranges. */
export const mergeEdgeTablesTask: Task<MergeInput, Uint8Array> = {
  name: 'merge-edge-tables',
  *run({ tables, periodMinutes }, { codec }) {
    const writer = new EdgeTableWriter();
    for (const bytes of tables) yield* writer.addTable(decodeEdgeTable(bytes, codec), periodMinutes);
    return yield* writer.encode(codec);
  },
};

interface Role extends JoinRole {
  readonly labels: SpanLabels;
  /** The numbers of its spans' labels: by the callees, and then by a number for the parent. */
  readonly labelNumbers: Map<readonly string[], Map<number, number>>;
}

const noLabel = -1;
const spansPerYield = 4_096;

/** A time in the form that `CallSpans` has. */
const splitTime = (ns: bigint) => ({ minute: Number(ns / nsPerMinute), offsetNs: Number(ns % nsPerMinute) });

/** Joins the spans before and after the table's entries, and records those whose labels differ. */
class TableJoin {
  readonly writer = new EdgeTableWriter();
  readonly times = { min: Infinity, max: -Infinity };
  readonly #input: EdgeTableInput;
  readonly #roles: Role[] = [];
  readonly #join = new SpanJoin(this.#roles);
  /** `firstSpan` numbers the spans across all batches. */
  readonly #batches: { readonly spans: CallSpans; readonly roles: readonly Role[]; readonly firstSpan: number }[] = [];
  readonly #spanCount: number = 0;
  /** Per label number. */
  readonly #hasDurations: boolean[] = [];
  readonly #from: ReturnType<typeof splitTime>;
  readonly #to: ReturnType<typeof splitTime>;

  constructor(input: EdgeTableInput) {
    this.#input = input;
    this.#from = splitTime(input.time.fromNs);
    this.#to = splitTime(input.time.toNs);
    const rolesByKey = new Map<string, Role>();
    for (const spans of [...input.earlierSpans, input.spans]) {
      const roles = spans.roles.map(({ labels, kind }) =>
        rolesByKey.getOrInsertComputed(JSON.stringify([labels, kind]), () => {
          const role = { ...toJoinRole(this.#roles.length, labels, kind), labels, labelNumbers: new Map() };
          this.#roles.push(role);
          return role;
        }),
      );
      this.#batches.push({ spans, roles, firstSpan: this.#spanCount });
      this.#spanCount += spans.count;
    }
  }

  *run(): Generator<void, void, void> {
    const { first, last, spans: ownSpans, truncatedTraces } = this.#input;
    const before = yield* this.#labelSpans(first - 1);
    const after = yield* this.#labelSpans(last);
    const { traces, firstEntries, lastEntries } = findTraceEntries(ownSpans);
    const truncated = new Set(truncatedTraces);
    for (const { spans, roles, firstSpan } of this.#batches)
      for (let span = 0; span < spans.count; span += 1) {
        if (span % spansPerYield === 0) yield;
        const number = spanNumbers.count * span;
        const minute = spans.numbers[number + spanNumbers.minute] as number;
        const offsetNs = spans.numbers[number + spanNumbers.offsetNs] as number;
        const period = this.#getPeriod(minute, offsetNs);
        const fingerprint = getSpanFingerprint(spans, span);
        const trace = traces.find(fingerprint);
        period.includeEntries(firstEntries[trace] as number, lastEntries[trace] as number);
        this.times.min = Math.min(this.times.min, minute * minuteMs);
        this.times.max = Math.max(this.times.max, (minute + 1) * minuteMs);
        if (truncated.size > 0 && truncated.has(fingerprint)) {
          const { tenant, service } = roles[spans.words[spanWords.count * span + spanWords.role] as number] as Role;
          this.writer.addCaveat('truncated', [tenant, service]);
        }
        const oldLabel = before[firstSpan + span] as number;
        const newLabel = after[firstSpan + span] as number;
        if (oldLabel === newLabel) continue;
        const durationNs = spans.numbers[number + spanNumbers.durationNs] as number;
        period.includeStart(offsetNs);
        if (oldLabel !== noLabel) this.#addRow(period, oldLabel, -1, durationNs);
        if (newLabel !== noLabel) this.#addRow(period, newLabel, 1, durationNs);
      }
  }

  #getPeriod(minute: number, offsetNs: number): PeriodSum {
    const isBefore = minute === this.#from.minute && offsetNs < this.#from.offsetNs;
    const isAfter = minute === this.#to.minute && offsetNs > this.#to.offsetNs;
    return this.writer.getPeriod(3 * minute + (isBefore ? 0 : isAfter ? 2 : 1), minute);
  }

  #addRow(period: PeriodSum, label: number, count: 1 | -1, durationNs: number): void {
    const row = period.getRow(label);
    const hasDuration = this.#hasDurations[label] === true;
    row.add(count, count > 0 ? period.minute : Infinity, count > 0 && hasDuration ? durationNs : 0);
    if (hasDuration) row.addBucket(toFineBucket(durationNs), count);
  }

  /** Returns the label number of each span in the join of the entries up to `position`, or `noLabel`. */
  *#labelSpans(position: number): Generator<void, Int32Array, void> {
    const join = this.#join;
    const rowSpans = new Int32Array(this.#spanCount);
    const isRoot = new Uint8Array(this.#spanCount);
    for (const { spans, roles, firstSpan } of this.#batches) {
      const { words, numbers } = spans;
      const ids = new DataView(words.buffer, words.byteOffset, words.byteLength);
      const traceIds = Buffer.from(spans.traceIds.buffer, spans.traceIds.byteOffset, spans.traceIds.length);
      for (let span = 0, trace = -1; span < spans.count; span += 1) {
        if (span % spansPerYield === 0) yield;
        const word = spanWords.count * span;
        const number = spanNumbers.count * span;
        if ((numbers[number + spanNumbers.position] as number) > position) break;
        if ((numbers[number + spanNumbers.endPosition] as number) <= position) continue;
        if (words[word + spanWords.trace] !== trace) {
          trace = words[word + spanWords.trace] as number;
          join.setTrace(traceIds, traceIdBytes * trace);
        }
        rowSpans[join.size] = firstSpan + span;
        isRoot[join.size] = isRootSpan(spans, span) ? 1 : 0;
        join.add(ids, 4 * (word + spanWords.id), 4 * (word + spanWords.parentId));
        join.setDetails(
          roles[words[word + spanWords.role] as number] as Role,
          (numbers[number + spanNumbers.minute] as number) ^ (numbers[number + spanNumbers.offsetNs] as number),
          numbers[number + spanNumbers.durationNs] as number,
          true,
        );
      }
    }
    const labels = new Int32Array(this.#spanCount).fill(noLabel);
    yield* join.join(
      (role, _, links, row) => (labels[rowSpans[row] as number] = this.#getLabel(role, links, isRoot[row] === 1)),
      (hidden, visible, alsoVisible) =>
        this.writer.addCaveat('ambiguous', [hidden.tenant, hidden.service, visible.service, alsoVisible.service]),
    );
    return labels;
  }

  #getLabel(role: Role, links: JoinedLinks<Role>, isRoot: boolean): number {
    const { parent, isOrphan, isAnswer, callees } = links;
    let numbers = role.labelNumbers.get(callees);
    if (numbers === undefined) role.labelNumbers.set(callees, (numbers = new Map<number, number>()));
    const isRemote = parent !== null && parent.service !== role.service;
    const localKey = parent === null ? -1 - Number(isOrphan) : -3;
    const key = isRemote ? 4 * parent.id + 2 * Number(isRoot) + Number(isAnswer) : localKey;
    let number = numbers.get(key);
    if (number !== undefined) return number;
    const labels: TableLabels = {
      ...toCallLabels(role.labels, links),
      ...(isRemote && isRoot && { isSharedRoot: true }),
    };
    number = this.writer.addLabels(JSON.stringify(labels));
    this.#hasDurations[number] = hasDurations(labels);
    numbers.set(key, number);
    return number;
  }
}

/** Finds the first and the last position of each trace. */
function findTraceEntries(spans: CallSpans) {
  const traces = new FingerprintTable();
  const firstEntries: number[] = [];
  const lastEntries: number[] = [];
  for (let span = 0; span < spans.count; span += 1) {
    const trace = traces.add(getSpanFingerprint(spans, span));
    const position = spans.numbers[spanNumbers.count * span + spanNumbers.position] as number;
    firstEntries[trace] ??= position;
    lastEntries[trace] = position;
  }
  return { traces, firstEntries, lastEntries };
}
