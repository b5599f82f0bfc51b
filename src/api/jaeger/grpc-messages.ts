/**
 * Protobuf schemas of Jaeger's gRPC services `api_v3` and `storage/v2`, from jaeger-idl 0.14. Fields of type int32 are
 * declared as `enum`, which has the same encoding.
 */
import {
  defineMessage,
  keyValue,
  repeatedMessageField,
  type MessageSchema,
  messageField,
  scalarField,
  repeatedScalarField,
} from '../../otlp/schema.ts';

/** `google.protobuf.Timestamp` and `google.protobuf.Duration`, which have the same fields. */
const timeMessage = defineMessage('Timestamp', [scalarField(1, 'seconds', 'int64'), scalarField(2, 'nanos', 'enum')]);

const stringMapEntry = defineMessage('AttributesEntry', [
  scalarField(1, 'key', 'string'),
  scalarField(2, 'value', 'string'),
]);
/** For fields that are decoded only so that a request with them can be rejected. */
const unsupportedMessage = defineMessage('Unsupported', []);

/** `extraFields` are the fields of the query whose numbers differ between the two services. */
function defineSearchRequest(attributeSchema: MessageSchema, extraFields: MessageSchema['fields']): MessageSchema {
  const query = defineMessage('TraceQueryParameters', [
    scalarField(1, 'serviceName', 'string'),
    scalarField(2, 'operationName', 'string'),
    repeatedMessageField(3, 'attributes', attributeSchema),
    messageField(4, 'startTimeMin', timeMessage),
    messageField(5, 'startTimeMax', timeMessage),
    messageField(6, 'durationMin', timeMessage),
    messageField(7, 'durationMax', timeMessage),
    scalarField(8, 'searchDepth', 'enum'),
    ...extraFields,
  ]);
  return defineMessage('FindTracesRequest', [messageField(1, 'query', query)]);
}

/** Names that start with `query` belong to `api_v3.QueryService`, and those with `storage` to the storage API. */
export const jaegerRequests = {
  empty: defineMessage('Empty', []),
  querySearch: defineSearchRequest(stringMapEntry, [
    scalarField(9, 'rawTraces', 'bool'),
    messageField(10, 'filter', unsupportedMessage),
    messageField(11, 'pagination', unsupportedMessage),
  ]),
  storageSearch: defineSearchRequest(keyValue, [
    messageField(9, 'filter', unsupportedMessage),
    messageField(10, 'pagination', unsupportedMessage),
  ]),
  queryTrace: defineMessage('GetTraceRequest', [
    scalarField(1, 'traceId', 'string'),
    scalarField(4, 'rawTraces', 'bool'),
  ]),
  storageTraces: defineMessage('GetTracesRequest', [
    repeatedMessageField(1, 'query', defineMessage('GetTraceParams', [scalarField(1, 'traceId', 'id')])),
  ]),
  operations: defineMessage('GetOperationsRequest', [
    scalarField(1, 'service', 'string'),
    scalarField(2, 'spanKind', 'string'),
  ]),
  dependencies: defineMessage('GetDependenciesRequest', [
    messageField(1, 'startTime', timeMessage),
    messageField(2, 'endTime', timeMessage),
  ]),
} as const;

const serviceSummary = defineMessage('ServiceSummary', [
  scalarField(1, 'name', 'string'),
  scalarField(2, 'spanCount', 'enum'),
  scalarField(3, 'errorSpanCount', 'enum'),
]);

/** Defines a message whose only field is a list. */
const defineList = (name: string, fieldName: string, item: MessageSchema): MessageSchema =>
  defineMessage(name, [repeatedMessageField(1, fieldName, item)]);

function defineSummariesResponse(traceIdType: 'string' | 'id'): MessageSchema {
  const summary = defineMessage('TraceSummary', [
    scalarField(1, 'traceId', traceIdType),
    scalarField(2, 'rootServiceName', 'string'),
    scalarField(3, 'rootOperationName', 'string'),
    scalarField(4, 'minStartTimeUnixNano', 'fixed64'),
    scalarField(5, 'maxEndTimeUnixNano', 'fixed64'),
    scalarField(6, 'spanCount', 'enum'),
    scalarField(7, 'errorSpanCount', 'enum'),
    scalarField(8, 'orphanSpanCount', 'enum'),
    repeatedMessageField(9, 'services', serviceSummary),
  ]);
  return defineList('FindTraceSummariesResponse', 'summaries', summary);
}

const operation = defineMessage('Operation', [scalarField(1, 'name', 'string'), scalarField(2, 'spanKind', 'string')]);
const dependency = defineMessage('Dependency', [
  scalarField(1, 'parent', 'string'),
  scalarField(2, 'child', 'string'),
  scalarField(3, 'callCount', 'int64'),
]);
const foundTraceId = defineMessage('FoundTraceID', [
  scalarField(1, 'traceId', 'id'),
  messageField(2, 'start', timeMessage),
  messageField(3, 'end', timeMessage),
]);
const searchCapabilities = defineMessage('SearchCapabilities', [
  scalarField(1, 'withoutServiceName', 'bool'),
  scalarField(2, 'sameSpanConjunction', 'bool'),
]);

export const jaegerResponses = {
  services: defineMessage('GetServicesResponse', [repeatedScalarField(1, 'services', 'string')]),
  operations: defineList('GetOperationsResponse', 'operations', operation),
  dependencies: defineList('GetDependenciesResponse', 'dependencies', dependency),
  querySummaries: defineSummariesResponse('string'),
  storageSummaries: defineSummariesResponse('id'),
  traceIds: defineList('FindTraceIDsResponse', 'traceIds', foundTraceId),
  capabilities: defineMessage('GetCapabilitiesResponse', [messageField(1, 'search', searchCapabilities)]),
} as const;
