/**
 * Protobuf tags (field number * 8 + wire type) of the fields of a stored span. This file must contain only numeric
 * constants, because the AssemblyScript code in src/store/blocks/wasm imports it too.
 */

// Span
export const traceIdTag = 0x0a;
export const spanIdTag = 0x12;
export const traceStateTag = 0x1a;
export const parentSpanIdTag = 0x22;
export const nameTag = 0x2a;
export const kindTag = 0x30;
export const startTimeTag = 0x39;
export const endTimeTag = 0x41;
export const attributesTag = 0x4a;
export const eventsTag = 0x5a;
export const linksTag = 0x6a;
export const statusTag = 0x7a;

// Span.Event
export const eventTimeTag = 0x09;
export const eventNameTag = 0x12;

// Status, and `attributes` of Span.Event, Span.Link, Resource and InstrumentationScope
export const statusMessageTag = 0x12;
export const statusCodeTag = 0x18;
export const eventAttributesTag = 0x1a;
export const linkAttributesTag = 0x22;
export const resourceAttributesTag = 0x0a;
export const scopeAttributesTag = 0x1a;
/** `resource` of ResourceSpans, and `scope` of ScopeSpans. */
export const envelopeTag = 0x0a;

// KeyValue
export const keyTag = 0x0a;
export const valueTag = 0x12;

// AnyValue, and `values` of ArrayValue
export const textTag = 0x0a;
export const boolTag = 0x10;
export const integerTag = 0x18;
export const doubleTag = 0x21;
export const arrayTag = 0x2a;
export const elementTag = 0x0a;
