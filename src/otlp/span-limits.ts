/**
 * Limits on spans, and the reasons for which one span of an export is rejected while the others are accepted (rule C3
 * in docs/protocol.md). A span that exceeds a limit is rejected, never truncated.
 */

/** Limits on one span and on one request. Sizes are in bytes. */
export interface SpanLimits {
  /** Encoded size of one span. The same limit applies to its resource and scope together. */
  readonly spanBytesMax: number;
  /** Nesting depth of AnyValue. The value of an attribute is at depth 1, and an element of that value at depth 2. */
  readonly anyValueDepthMax: number;
  /** Attributes of one span, event, link, resource or scope. */
  readonly attributesMax: number;
  readonly eventsMax: number;
  readonly linksMax: number;
  /** Encoded fields in one span, resource or scope, at all depths. This bounds the validation time. */
  readonly fieldsMax: number;
  /** Size of one attribute key. Must be at least 127, because the fast path accepts keys up to that size unchecked. */
  readonly keyBytesMax: number;
  /** Encoded size of one attribute value. Must be at least 127, for the same reason. */
  readonly valueBytesMax: number;
  /**
   * Bounds write amplification. A block stores a resource once for each of its scopes, and the total size of these
   * resources and scopes may be at most this multiple of the request size.
   */
  readonly sharedRatioMax: number;
  /**
   * Spans in one request, including rejected ones. A request with more than twice as many resources and scopes is
   * malformed.
   */
  readonly spansPerRequestMax: number;
  /** The services that the client may write. If absent, it may write all of them. */
  readonly writableServices?: ReadonlySet<string>;
}

/**
 * Limits for reading stored spans, which may have been accepted under different limits and must not be rejected now.
 */
export const noSpanLimits: SpanLimits = {
  spanBytesMax: Number.POSITIVE_INFINITY,
  // This limit stays finite, because it bounds the stack of the validator.
  anyValueDepthMax: 1_000,
  attributesMax: Number.POSITIVE_INFINITY,
  eventsMax: Number.POSITIVE_INFINITY,
  linksMax: Number.POSITIVE_INFINITY,
  fieldsMax: Number.POSITIVE_INFINITY,
  keyBytesMax: Number.POSITIVE_INFINITY,
  valueBytesMax: Number.POSITIVE_INFINITY,
  sharedRatioMax: Number.POSITIVE_INFINITY,
  spansPerRequestMax: Number.POSITIVE_INFINITY,
};

export const spanRejectionReasons = [
  'trace-id',
  'span-id',
  'span-bytes',
  /** The resource and scope, which the span shares with others, exceed `spanBytesMax`. */
  'shared-bytes',
  /** The resources and scopes of the request exceed `sharedRatioMax`. */
  'shared-ratio',
  'depth',
  'attributes',
  'events',
  'links',
  'fields',
  'key-bytes',
  'value-bytes',
  'spans-per-request',
  /** The span is valid, but its trace has been deleted. */
  'deleted',
  /** The span is valid, but the client may not write its service. */
  'forbidden-service',
] as const;
export type SpanRejectionReason = (typeof spanRejectionReasons)[number];

/** The error message for each limit that a span, its resource or its scope can exceed. */
export const limitMessages: Readonly<
  Record<Exclude<SpanRejectionReason, 'trace-id' | 'span-id' | 'deleted'>, (limits: SpanLimits) => string>
> = {
  'span-bytes': ({ spanBytesMax }) => `span size must be at most ${spanBytesMax} bytes`,
  'shared-bytes': ({ spanBytesMax }) => `the combined resource and scope size must be at most ${spanBytesMax} bytes`,
  'shared-ratio': ({ sharedRatioMax }) =>
    `the total resource size, counted once per scope, must be at most ${sharedRatioMax} times the request size: send fewer scopes`,
  depth: ({ anyValueDepthMax }) => `attribute values must be nested at most ${anyValueDepthMax} levels deep`,
  attributes: ({ attributesMax }) =>
    `a span, event, link, resource or scope must have at most ${attributesMax} attributes`,
  events: ({ eventsMax }) => `a span must have at most ${eventsMax} events`,
  links: ({ linksMax }) => `a span must have at most ${linksMax} links`,
  fields: ({ fieldsMax }) =>
    `a span, its resource and its scope must each have at most ${fieldsMax} fields, including nested fields`,
  'key-bytes': ({ keyBytesMax }) => `attribute keys must be at most ${keyBytesMax} bytes`,
  'value-bytes': ({ valueBytesMax }) => `attribute values must be at most ${valueBytesMax} bytes`,
  'spans-per-request': ({ spansPerRequestMax }) =>
    `a request must have at most ${spansPerRequestMax} spans: send smaller batches`,
  'forbidden-service': () =>
    'this client may not write this service.name: add the service to "writes" in its entry in the --auth file',
};

/** The same messages for log records, which have the limits of spans. */
export const recordLimitMessages: typeof limitMessages = {
  ...limitMessages,
  'span-bytes': ({ spanBytesMax }) => `log record size must be at most ${spanBytesMax} bytes`,
  depth: ({ anyValueDepthMax }) =>
    `the body and attribute values must be nested at most ${anyValueDepthMax} levels deep`,
  attributes: ({ attributesMax }) =>
    `a log record, resource or scope must have at most ${attributesMax} attributes, counting the body and severity text`,
  fields: ({ fieldsMax }) =>
    `a log record, its resource and its scope must each have at most ${fieldsMax} fields, including nested fields`,
  'value-bytes': ({ valueBytesMax }) => `the body and attribute values must be at most ${valueBytesMax} bytes`,
  'spans-per-request': ({ spansPerRequestMax }) =>
    `a request must have at most ${spansPerRequestMax} log records: send smaller batches`,
};
