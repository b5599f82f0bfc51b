/** What is kept of a span until it is counted. */

/** A resource: the service, and its other attributes by key. All of its spans share the object. */
export interface Place {
  readonly service: string;
  readonly attributes: ReadonlyMap<string, string>;
}

export interface Attribute {
  readonly key: string;
  readonly value: string;
}

/** What tells calls of an operation apart. */
export interface CallAttribute extends Attribute {
  /** `key=value` */
  readonly id: string;
  /** It is one of the resource, and not of the request. */
  readonly isOfPlace: boolean;
}

export interface WatchedSpan {
  readonly place: Place;
  readonly name: string;
  /** SpanKind of OTLP. */
  readonly kind: number;
  /** What a call went to, and the attribute that says so; null: no attribute does, or it is no call. */
  readonly to: Attribute | null;
  readonly startMs: number;
  readonly tookMs: number;
  readonly hasFailed: boolean;
  /** Only of requests. */
  readonly attributes: ReadonlyMap<string, string>;
  /** Its place among the spans of the trace; -1: it has no parent; `unknown`: it did not come with the others. */
  readonly parent: number;
}

export const noParent = -1;
export const unknownParent = -2;

const kinds = { server: 2, client: 3, producer: 4, consumer: 5 } as const;

/** A call that a span makes, and not one that it serves. */
export const isCall = ({ kind }: Pick<WatchedSpan, 'kind'>): boolean =>
  kind === kinds.client || kind === kinds.producer;

/** The other side of a call. */
export const isServed = ({ kind }: Pick<WatchedSpan, 'kind'>): boolean =>
  kind === kinds.server || kind === kinds.consumer;

/** What a service is asked to do: also a job that nobody has asked for. */
export const isRequest = (span: Pick<WatchedSpan, 'kind' | 'parent'>): boolean =>
  isServed(span) || (span.parent === noParent && !isCall(span));
