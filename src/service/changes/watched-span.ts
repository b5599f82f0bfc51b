/** The fields of a span that change detection needs. */
import { spanKind } from '../../otlp/constants.ts';

/** A service name and the other resource attributes. All spans of a resource share this object. */
export interface WatchedResource {
  /** The tenant that stores the spans. Undefined for the default tenant. */
  readonly tenant?: string | undefined;
  readonly service: string;
  readonly attributes: ReadonlyMap<string, string>;
}

export interface StringAttribute {
  readonly key: string;
  readonly value: string;
}

/** An attribute by which the calls of an operation are broken down. */
export interface CallAttribute extends StringAttribute {
  /** Unique within an operation. */
  readonly id: string;
  /**
   * - `resource`: an attribute of the resource
   * - `request`: an attribute of the request span, whose values all have a row
   * - `outlier`: any other attribute of the request span, whose value has a row only once it stands out
   * - `dependency`: not an attribute of the spans, but the fact that a dependency of the request failed or was slow
   */
  readonly source: 'resource' | 'request' | 'outlier' | 'dependency';
}

/** An attribute whose value may turn out to be an outlier. */
export interface HashedAttribute extends CallAttribute {
  /** The hash of the value. */
  readonly hash: number;
}

const toDependencyAttribute = (key: string, value: string): CallAttribute => ({
  id: `\0${key}\0${value}`,
  key,
  value,
  source: 'dependency',
});

/** Marks a request in which a call to this address failed or was slow. Calls without an address count as one. */
export const toPeerAttribute = (peer: StringAttribute | null): CallAttribute =>
  toDependencyAttribute('peer', peer?.value ?? '');

/** Marks a request in which this service failed or was slow, as measured by either side. */
export const toCalleeAttribute = (service: string): CallAttribute => toDependencyAttribute('callee', service);

export interface WatchedSpan {
  readonly resource: WatchedResource;
  readonly name: string;
  /** The OTLP SpanKind. */
  readonly kind: number;
  /**
   * The attribute that names the target of an outgoing call. Null for other spans, or if there is no such attribute.
   */
  readonly peer: StringAttribute | null;
  readonly startMs: number;
  readonly durationMs: number;
  readonly hasFailed: boolean;
  /** Empty except on requests. */
  readonly attributes: ReadonlyMap<string, string>;
  /**
   * The index of the parent within the trace, `noParent` for a root, or `unknownParent` if the parent was not received.
   */
  readonly parent: number;
}

export const noParent = -1;
export const unknownParent = -2;

export const isOutgoingCall = ({ kind }: Pick<WatchedSpan, 'kind'>): boolean =>
  kind === spanKind.client || kind === spanKind.producer;

export const isIncomingCall = ({ kind }: Pick<WatchedSpan, 'kind'>): boolean =>
  kind === spanKind.server || kind === spanKind.consumer;

/** Whether the span is an entry point of its service: an incoming call, or a root span such as a background job. */
export const isRequest = (span: Pick<WatchedSpan, 'kind' | 'parent'>): boolean =>
  isIncomingCall(span) || (span.parent === noParent && !isOutgoingCall(span));
