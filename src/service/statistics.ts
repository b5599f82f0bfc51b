/**
 * Listings and statistics of one node, as fresh as lookups. They come from the summaries of the index windows, and from
 * samples of the blocks. In mode ap, a node also counts the blocks that only its own log has so far.
 */
import type { RaftNode } from '../replication/raft-node.ts';
import { isAmong, type Services, withName } from '../otlp/services.ts';
import { AttributeValues, type CountedValue, notingNames } from '../query/aggregate/attribute-values.ts';
import { type WindowBlocks, findingBlocks, sampleBlocks } from '../query/scan/block-sample.ts';
import type { CalledNames } from '../query/analysis/called-names.ts';
import { countedSpans, onlyOf } from '../query/language/counted-spans.ts';
import { type Grouped, groupedSpans } from '../query/aggregate/grouped-spans.ts';
import type { CallSamples } from '../query/analysis/joined-calls.ts';
import type { Around } from '../query/analysis/named-map.ts';
import { areSomeLong } from '../query/language/long-service.ts';
import { NamedConditions } from '../query/aggregate/named-conditions.ts';
import { highestStart } from '../query/scan/candidate-blocks.ts';
import type { SearchPace } from '../query/scan/pace.ts';
import type { TraceCondition } from '../query/language/query.ts';
import { completeFrom, type ReadableWindow } from '../query/scan/readable-window.ts';
import { type CountedCalls, countCalls } from '../query/aggregate/count-calls.ts';
import { type SpansOverTime, spansOverTime } from '../query/aggregate/spans-over-time.ts';
import { AttributeNames, byOperation, type Grouping, type NamedAttribute } from '../query/aggregate/statistics.ts';
import { countedOnce, repeatedInRows } from '../query/aggregate/repeated-spans.ts';
import { addingRows } from '../query/scan/window-rows.ts';
import { minuteMs, oneStep, type TimeSteps } from '../query/scan/time-steps.ts';
import type { TimeSpan as StartTime } from '../query/filter/trace-check.ts';
import { UsualDurations } from '../query/aggregate/usual-durations.ts';
import { WholeHours } from '../query/scan/whole-hours.ts';
import type { RowLabels, SpanRow, SpanRows } from '../store/blocks/span-rows.ts';
import type { SummarisedBlock, WindowSummary } from '../store/index/window-summary.ts';
import type { DiskReads } from '../store/log/disk-reads.ts';
import { type Consistency, type Freshness, readFresh } from './consistency.ts';
import { readableWindows, type TimeSpan, type WantedTime } from './readable-windows.ts';
import type { RecountedWindows } from './recounted-windows.ts';
import type { Searches } from './searches.ts';
import { readServiceMap } from './service-map.ts';
import type {
  CallRatesAnswer,
  HistogramAnswer,
  JoinedAnswer,
  More,
  Sampled,
  ServiceMapAnswer,
  SpanGroupsAnswer,
  StatisticsRead,
  Summarised,
  UsualAnswer,
} from './statistics-answers.ts';

/** What a node shares among the statistics of all clients. */
export interface StatisticsMeans {
  readonly reads: DiskReads;
  /** What takes long works at the pace of searches. */
  readonly pace: SearchPace;
  readonly names: CalledNames;
  readonly calls: CallSamples;
  readonly recounted: RecountedWindows;
}

export class Statistics {
  readonly #node: RaftNode;
  readonly #means: StatisticsMeans;
  readonly #searches: Pick<Searches, 'within'>;
  readonly #services: Services;

  /** Only spans of these services count. `searches` find only those, too. */
  constructor(node: RaftNode, means: StatisticsMeans, searches: Pick<Searches, 'within'>, services: Services) {
    this.#node = node;
    this.#means = means;
    this.#searches = searches;
    this.#services = services;
  }

  /** Calls, errors and durations over time. */
  callRates(asked: Consistency | null, steps: TimeSteps, grouping: Grouping): Promise<StatisticsRead<CallRatesAnswer>> {
    return this.#read(asked, { started: steps.time }, async (windows) => {
      const { rates, counted, uncounted } = await this.#countCalls(steps, grouping, windows);
      const { fromMs, stepMs } = steps;
      const summarisedFrom = completeFrom(uncounted);
      return { fromMs, stepMs, series: rates.series, counted, summarisedFrom, ...moreIf(rates.hasMore) };
    });
  }

  operations(
    asked: Consistency | null,
    time: TimeSpan,
    service: string,
  ): Promise<
    StatisticsRead<
      Summarised & { readonly operations: readonly { readonly name: string; readonly kind: string | undefined }[] }
    >
  > {
    // Only names are wanted, so the rest of a minute does not matter.
    const steps = oneStep(time.fromMs, time.toMs);
    return this.#read(asked, { started: steps.time }, async (windows) => {
      const { rates, uncounted } = await this.#countCalls(steps, byOperation(service), windows);
      const operations = rates.series.map(({ name, kind }) => ({ name, kind }));
      return { operations, summarisedFrom: completeFrom(uncounted), ...moreIf(rates.hasMore) };
    });
  }

  #countCalls(steps: TimeSteps, grouping: Grouping, windows: readonly ReadableWindow[]): Promise<CountedCalls> {
    const seriesOf: Grouping['seriesOf'] = (labels) =>
      isAmong(this.#services, labels.service) ? grouping.seriesOf(labels) : null;
    const hasLongNames = areSomeLong(withName(this.#services, grouping.service));
    return countCalls(steps, { ...grouping, seriesOf, hasLongNames }, windows, this.#node.parts.platform);
  }

  /** How long the calls that a query is about usually take, in all minutes that this time touches: see `UsualDurations`. */
  usual(asked: Consistency | null, time: TimeSpan, query: TraceCondition): Promise<StatisticsRead<UsualAnswer>> {
    const minutes = { first: Math.floor(time.fromMs / minuteMs), end: Math.ceil(time.toMs / minuteMs) };
    const [fromMs, toMs] = [minutes.first * minuteMs, minutes.end * minuteMs];
    const started = { fromNs: BigInt(fromMs) * 1_000_000n, toNs: BigInt(toMs) * 1_000_000n - 1n };
    return this.#read(asked, { started }, async (windows) => {
      const { platform } = this.#node.parts;
      const open = (): UsualDurations => new UsualDurations(query, minutes, this.#services);
      const found = open();
      const uncounted = await addingRows(windows, platform, (rows) => found.add(rows));
      const repeated = await repeatedInRows(windows, platform, function* (rows) {
        const ofBlock = open();
        yield* ofBlock.add(rows);
        return ofBlock.calls;
      });
      const { operations, all, calls, hasMore } = found;
      const counted = countedOnce(calls, repeated);
      const summarisedFrom = completeFrom(uncounted);
      return { fromMs, toMs, operations, all, counted, summarisedFrom, ...moreIf(hasMore) };
    });
  }

  /** The names of attributes. Those of some services come from a sample, because the summaries do not tell them apart. */
  attributes(
    asked: Consistency | null,
    time: TimeSpan,
    service: string | null,
  ): Promise<StatisticsRead<(Summarised | Sampled) & { readonly attributes: readonly NamedAttribute[] }>> {
    const started = startTimeOf(time);
    return this.#read(asked, { started }, async (windows) => {
      const names = new AttributeNames();
      const services = withName(this.#services, service);
      if (services === null) {
        const summarisedFrom = await this.#addAll(windows, (summary) =>
          names.adding(summary, (block) => highestStart(block, started) !== null),
        );
        return { attributes: names.attributes, summarisedFrom, ...moreIf(names.hasMore) };
      }
      const windowBlocks = await this.#blocksWith(windows, { services, key: null, started });
      const { platform } = this.#node.parts;
      const sample = await sampleBlocks(windowBlocks, platform, (block) =>
        notingNames(block, services, names, started),
      );
      return { attributes: names.attributes, sample, ...moreIf(names.hasMore) };
    });
  }

  /** The most frequent values of an attribute, from a sample. */
  attributeValues(
    asked: Consistency | null,
    time: TimeSpan,
    wanted: { readonly key: string; readonly service: string | null; readonly prefix: string; readonly limit: number },
  ): Promise<StatisticsRead<Sampled & { readonly values: readonly CountedValue[] }>> {
    const started = startTimeOf(time);
    return this.#read(asked, { started }, async (windows) => {
      const services = withName(this.#services, wanted.service);
      const found = new AttributeValues({ ...wanted, services, started });
      // The names in a block are those of all its services. So the size of the sample would say who has this attribute.
      const key = this.#services === null ? wanted.key : null;
      const windowBlocks = await this.#blocksWith(windows, { services, key, started });
      const sample = await sampleBlocks(windowBlocks, this.#node.parts.platform, (block, { timeMs }) =>
        found.add(block, timeMs),
      );
      const { values, hasMore } = found.top(wanted.limit);
      return { values, sample, ...moreIf(hasMore) };
    });
  }

  /** What a text could mean in a query. Values of attributes come from a sample. */
  conditions(asked: Consistency | null, time: TimeSpan, text: string, limit: number): Promise<StatisticsRead<object>> {
    const started = startTimeOf(time);
    return this.#read(asked, { started }, async (windows) => {
      const found = new NamedConditions(text, this.#services, started);
      await this.#addAll(windows, (summary) => found.addNames(summary));
      if (!found.hasValues) return { conditions: found.top(limit), ...moreIf(found.hasMore(limit)) };
      const windowBlocks = await this.#blocksWith(windows, { services: this.#services, key: null, started });
      const sample = await sampleBlocks(windowBlocks, this.#node.parts.platform, (block) => found.addValues(block));
      return { conditions: found.top(limit), sample, ...moreIf(found.hasMore(limit)) };
    });
  }

  /** Which services call which, and which addresses: all of them, or those around the service `at`. */
  serviceMap(asked: Consistency | null, time: StartTime, around: Around): Promise<StatisticsRead<ServiceMapAnswer>> {
    const { names } = this.#means;
    const sources = { statistics: this, searches: this.#searches, names, services: this.#services };
    return readServiceMap(sources, asked, time, around);
  }

  /** Calls whose callers name no address. If there are many spans, from a sample: the same one for the same log. */
  joinedCalls(asked: Consistency | null, time: StartTime): Promise<StatisticsRead<JoinedAnswer>> {
    const { platform, limits } = this.#node.parts;
    return this.#read(asked, { started: time }, (windows, untilMs) => {
      // On a busy node, half of the time is left to count what the sample stands for.
      const isOver = (): boolean => platform.clock.monotonicMs() >= untilMs - limits.readDeadlineMs / 2;
      return this.#means.calls.find(windows, { services: this.#services, time }, platform, isOver);
    });
  }

  /** See `spansOverTime`. `takePart` gets what is there after a while, and again after the same time. */
  histogram(
    asked: Consistency | null,
    steps: TimeSteps,
    query: TraceCondition,
    takePart: (part: HistogramAnswer) => void = () => undefined,
  ): Promise<StatisticsRead<HistogramAnswer>> {
    const answerOf = ({ sample, uncounted, ...found }: SpansOverTime): HistogramAnswer => {
      const completeMs = completeFrom(uncounted);
      const searchedTo = completeMs === null ? null : `${completeMs}000000`;
      const { fromMs, stepMs } = steps;
      return { fromMs, stepMs, ...found, searchedTo, ...(sample === null ? {} : { sample }) };
    };
    return this.#read(asked, { started: steps.time }, async (windows) => {
      const wanted = onlyOf({ kind: 'some', spans: countedSpans(query) }, this.#services);
      const platform = { ...this.#node.parts.platform, executor: this.#means.pace };
      return answerOf(await spansOverTime(wanted, steps, windows, platform, (part) => takePart(answerOf(part))));
    });
  }

  /** See `groupedSpans`. */
  groups(
    asked: Consistency | null,
    grouped: Grouped,
    query: TraceCondition,
  ): Promise<StatisticsRead<SpanGroupsAnswer>> {
    return this.#read(asked, { started: grouped.steps.time }, async (windows) => {
      const { counted, uncounted, groups, others, without, hasMore } = await groupedSpans(
        onlyOf({ kind: 'some', spans: countedSpans(query) }, this.#services),
        grouped,
        windows,
        { ...this.#node.parts.platform, executor: this.#means.pace },
      );
      return { groups, others, without, counted, summarisedFrom: completeFrom(uncounted), ...moreIf(hasMore) };
    });
  }

  /**
   * Gives `take` how many spans started in each minute, or in each hour that is in one step, by their labels (null: any labels), until
   * it returns false. Resolves with the time from which on all blocks count: ms, or null.
   */
  minutes(
    asked: Consistency | null,
    steps: TimeSteps,
    take: (labels: RowLabels | null, row: SpanRow) => boolean,
  ): Promise<{ readonly summarisedFrom: number | null } & Freshness> {
    const services = this.#services;
    const taking = function* ({ labels, rows }: SpanRows): Generator<void, boolean, void> {
      let seen = 0;
      for (const row of rows) {
        seen += 1;
        if (seen % rowsPerStep === 0) yield;
        const one = labels[row.series] ?? null;
        // Spans of any labels could be those of other services.
        if (services !== null && (one === null || !isAmong(services, one.service))) continue;
        if (!take(one, row)) return false;
      }
      return true;
    };
    return this.#read(asked, { started: steps.time }, async (windows) => {
      const uncounted = await addingRows(windows, this.#node.parts.platform, taking, WholeHours.of(steps));
      return { summarisedFrom: completeFrom(uncounted) };
    }).then(({ answer, ...freshness }) => ({ ...answer, ...freshness }));
  }

  /** Answers from the windows that may have something of this time. Rejects like `readFresh`. */
  #read<Answer extends object>(
    asked: Consistency | null,
    time: WantedTime,
    look: (windows: readonly ReadableWindow[], untilMs: number) => Promise<Answer>,
  ): Promise<StatisticsRead<Answer>> {
    return readFresh(this.#node, asked, async (fresh) => {
      const { parts } = this.#node;
      const { reads, recounted } = this.#means;
      const inTurn = reads.until(fresh.untilMs);
      const { windows, release } = await readableWindows(parts, fresh, time, { inTurn, recounted });
      try {
        return { answer: await look(windows, fresh.untilMs) };
      } finally {
        release();
      }
    });
  }

  /**
   * Runs a job for the summary of each window. Resolves with the time from which on the windows are summarised, or null if
   * all are.
   */
  async #addAll(
    windows: readonly ReadableWindow[],
    add: (summary: WindowSummary) => Iterator<void, void, void>,
  ): Promise<number | null> {
    const unsummarised: ReadableWindow[] = [];
    for (const window of windows) {
      const summary = await window.summary();
      if (summary === null) continue;
      if (!summary.isWhole) unsummarised.push(window);
      await this.#node.parts.platform.executor.run(add(summary));
    }
    return completeFrom(unsummarised);
  }

  /** The blocks that may have spans of these services and this time with this attribute. */
  async #blocksWith(
    windows: readonly ReadableWindow[],
    {
      services,
      key,
      started,
    }: { readonly services: Services; readonly key: string | null; readonly started: StartTime },
  ): Promise<WindowBlocks[]> {
    const windowBlocks: WindowBlocks[] = [];
    // Spans of any labels have services with very long names. Otherwise the size of the sample would tell of them.
    const isAnyMeant = this.#services === null || areSomeLong(services);
    for (const window of windows) {
      const summary = await window.summary();
      if (summary === null) continue;
      const name = key === null ? -1 : summary.names.indexOf(key);
      const isOf = summary.labels.map((labels) => (labels === null ? isAnyMeant : isAmong(services, labels.service)));
      const mayHold = ({ series, names, hasMoreNames, ...block }: SummarisedBlock): boolean =>
        highestStart(block, started) !== null &&
        (key === null || hasMoreNames || names.includes(name)) &&
        series.some((number) => isOf[number] === true);
      windowBlocks.push(await this.#node.parts.platform.executor.run(findingBlocks(window, summary, mayHold)));
    }
    return windowBlocks;
  }
}

const startTimeOf = ({ fromMs, toMs }: TimeSpan): StartTime => ({
  fromNs: BigInt(Math.floor(fromMs)) * nsPerMs,
  toNs: BigInt(Math.floor(toMs)) * nsPerMs - 1n,
});
const nsPerMs = 1_000_000n;

const rowsPerStep = 64;

const moreIf = (hasMore: boolean): More => (hasMore ? { more: true } : {});
