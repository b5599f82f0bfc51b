/** The totals and sample traces of a fleet, from which jobs take their arguments and their true answers. */
import { type FleetOptions, type FleetTrace, refundWord } from './fleet-traffic.ts';

export interface TraceSample {
  readonly traceId: string;
  readonly spans: number;
  readonly request: string;
  readonly user: string;
  readonly session: string;
  /** The number of traces that the user has in the whole fleet. */
  readonly userTraces: number;
}

/** Is stored as JSON beside the loaded stores. */
export interface FleetTruth {
  /** In ISO 8601. */
  readonly from: string;
  readonly to: string;
  readonly spans: number;
  readonly traces: number;
  readonly errors: number;
  readonly exceptions: number;
  /** Queries that end in FOR UPDATE. */
  readonly locks: number;
  readonly couponPaths: number;
  /** The input tokens of all model calls. */
  readonly tokens: number;
  readonly refundPrompts: number;
  readonly modelCalls: number;
  /** Spread evenly over the range. */
  readonly samples: readonly TraceSample[];
  /** Occurs in one exception message, in the oldest third of the range. Absent if that third has no exception. */
  readonly exceptionWord?: string;
  readonly sessions: number;
  readonly topUserRequests: number;
  readonly spansByService: Readonly<Record<string, number>>;
}

const sampleCount = 400;

export class FleetTruthBuilder {
  readonly #options: FleetOptions;
  readonly #totals = {
    spans: 0,
    traces: 0,
    errors: 0,
    exceptions: 0,
    locks: 0,
    couponPaths: 0,
    tokens: 0,
    refundPrompts: 0,
    modelCalls: 0,
  };
  readonly #samples: Omit<TraceSample, 'userTraces'>[] = [];
  readonly #sessions = new Set<string>();
  readonly #tracesByUser = new Map<string, number>();
  readonly #spansByService = new Map<string, number>();
  #exceptionWord: string | undefined;

  constructor(options: FleetOptions) {
    this.#options = options;
  }

  /** Traces must be added in the order in which they were generated. */
  add({ traceId, requestId, user, session, spans }: FleetTrace): void {
    const totals = this.#totals;
    const { spanCount } = this.#options;
    for (const { pod, attributes, isError, exception } of spans) {
      this.#spansByService.set(pod.service, (this.#spansByService.get(pod.service) ?? 0) + 1);
      if (isError) totals.errors += 1;
      if (exception !== null) totals.exceptions += 1;
      if (exception !== null && totals.spans < spanCount / 3)
        this.#exceptionWord = /\((\w+)\)$/.exec(exception.message)?.[1];
      if (String(attributes['db.query.text']).endsWith('FOR UPDATE')) totals.locks += 1;
      if (String(attributes['url.path']).includes('/coupons/')) totals.couponPaths += 1;
      const prompt = attributes['gen_ai.input.messages'];
      if (prompt === undefined) continue;
      totals.modelCalls += 1;
      totals.tokens += Number(attributes['gen_ai.usage.input_tokens']);
      if (String(prompt).includes(refundWord)) totals.refundPrompts += 1;
    }
    totals.spans += spans.length;
    totals.traces += 1;
    this.#sessions.add(session);
    this.#tracesByUser.set(user, (this.#tracesByUser.get(user) ?? 0) + 1);
    if (Math.floor(totals.spans / (spanCount / sampleCount)) > this.#samples.length)
      this.#samples.push({ traceId, spans: spans.length, request: requestId, user, session });
  }

  build(): FleetTruth {
    const { toMs, rangeMs } = this.#options;
    return {
      from: new Date(toMs - rangeMs).toISOString(),
      to: new Date(toMs).toISOString(),
      ...this.#totals,
      samples: this.#samples.map((sample) => ({ ...sample, userTraces: this.#tracesByUser.get(sample.user) ?? 0 })),
      ...(this.#exceptionWord !== undefined && { exceptionWord: this.#exceptionWord }),
      sessions: this.#sessions.size,
      topUserRequests: this.#tracesByUser.values().reduce((max, count) => Math.max(max, count), 0),
      spansByService: Object.fromEntries(this.#spansByService),
    };
  }
}
