/** Builds the OpenAPI 3.1 document of /api/v1 from the route declarations. */
import { z } from 'zod';
import { type ErrorCode, errorCodes } from '../../common/errors.ts';
import { maxTenants } from '../../common/tenants.ts';
import { version } from '../../common/version.ts';
import {
  getTenantScope,
  type RouteFields,
  type RequestBody,
  type Route,
  type RouteResponse,
  type SchemaName,
} from './route.ts';
import { queryTimeout } from './fields.ts';
import { routes } from './routes.ts';
import * as schemas from './schemas/index.ts';

type JsonSchema = z.core.JSONSchema.BaseSchema;

const overview = `The native HTTP API of Quorate. Every node and gateway serves it.

Later releases may add fields to responses, so clients must ignore fields that they do not know. Nanosecond times are decimal strings. Read routes ignore unknown query parameters and list them in the \`Quorate-Ignored-Parameters\` header, but reject a parameter that is clearly a misspelling.

Instead of a token, a client can present a TLS certificate, if the server is configured to ask for one.

Spans are sent with OTLP to \`/v1/traces\`, which this document does not cover.`;

const errorDescriptions: Readonly<Record<number, string>> = {
  400: 'The request is invalid.',
  401: 'The credentials are missing or invalid.',
  403: 'The client is not allowed to make this request.',
  404: 'The requested item does not exist.',
  409: 'The request conflicts with the state of the cluster.',
  410: 'Retention has deleted the requested log entries.',
  413: 'The request is too large.',
  415: 'The media type or encoding of the request is not supported.',
  429: 'The server is overloaded.',
  500: 'The request failed because of a bug.',
  503: 'The server cannot serve the request at the moment.',
};

const errorStatuses = Object.keys(errorDescriptions).map(Number);
const errorReferences = Object.fromEntries(
  errorStatuses.map((status) => [status, { $ref: `#/components/responses/Error${status}` }]),
);

/** Each route gets the first tag whose `paths` pattern matches its path. */
const tags = [
  {
    name: 'Supporting',
    paths:
      /\/v1\/(cluster\/(cell-summary|digest|archive\/journal)|deletions\/(traces|tombstones|allowed)|log(\/markers)?|traces\/join|alerts\/summary|query-warnings|team-settings)$/,
    description: "Routes that serve Quorate's own commands, gateways and web UI. Other programs rarely need them.",
  },
  {
    name: 'Archive',
    paths: /\/cluster\/(archive|holds|checkpoint|proofs)/,
    description: 'The archive, legal holds and proofs.',
  },
  {
    name: 'Cluster',
    paths: /\/v1\/(cluster|backups|openapi|tenants)\b/,
    description: 'Status, membership, backups and metadata.',
  },
  { name: 'Deletions', paths: /\/deletions/, description: 'Permanent deletion of traces.' },
  { name: 'Alerts', paths: /\/alerts/, description: 'The state and history of alert rules, and backtests.' },
  { name: 'Exports', paths: /\/export\//, description: 'Downloads of all matching spans or groups.' },
  { name: 'Agents', paths: /\/(turns|usage|prices)/, description: 'Conversations, token usage and cost of AI agents.' },
  { name: 'Events', paths: /\/(events|tail)/, description: 'Streams of new spans.' },
  { name: 'Traces', paths: /\/traces/, description: 'Lookup, search and comparison of traces.' },
  { name: 'Statistics', paths: /./, description: 'Aggregations and listings.' },
];

/** Client certificates appear only in the overview, because OpenAPI Generator rejects the scheme `mutualTLS`. */
const securitySchemes = {
  bearer: {
    type: 'http',
    scheme: 'bearer',
    description: 'A token from the `--auth` file, or one that the OpenID Connect provider issued.',
  },
  basic: { type: 'http', scheme: 'basic', description: 'A token as the password.' },
};

const clusterScopeNote = ' It covers all tenants, so clients that are restricted to specific tenants are rejected.';
const defaultTenantNote =
  'Only `default` is available on a cluster without tenants, and to clients whose entry has no `tenants`.';
const tenantHeaderParameter = { name: 'X-Scope-OrgID', in: 'header', required: false, schema: { type: 'string' } };
const tenantParameters = {
  Tenant: {
    ...tenantHeaderParameter,
    description: `The tenant to act on. Required if the client has several, or \`*\`. ${defaultTenantNote}`,
  },
  Tenants: {
    ...tenantHeaderParameter,
    description: `The tenants to read, up to ${maxTenants}, separated by \`|\`. The default is all tenants of the client. ${defaultTenantNote}`,
  },
};

export function buildOpenApiDocument(): object {
  const paths: Record<string, Record<string, object>> = {};
  for (const [operationId, route] of Object.entries<Route>(routes)) {
    const operations = (paths[route.path.replaceAll(/:(\w+)/g, '{$1}')] ??= {});
    operations[route.method.toLowerCase()] = buildOperation(operationId, route);
  }
  return {
    openapi: '3.1.0',
    info: {
      title: 'Quorate',
      version,
      description: overview,
      license: { name: 'Apache 2.0', identifier: 'Apache-2.0' },
    },
    servers: [{ url: '/', description: 'The node or gateway that serves this document, on port 4318 by default.' }],
    // Viewers keep this order, so the most general tags come first, and the supporting routes last.
    tags: tags.map(({ name, description }) => ({ name, description })).toReversed(),
    paths,
    components: {
      schemas: buildResponseSchemas(),
      parameters: tenantParameters,
      responses: buildErrorResponses(),
      securitySchemes,
    },
  };
}

function buildOperation(operationId: string, route: Route): object {
  const { path, summary, role, requiresAllServices, params = {}, query = {}, body, response } = route;
  const servicesNote = requiresAllServices === undefined ? '' : ' and access to all services';
  return {
    operationId,
    summary,
    description: `With \`--auth\`, this requires the role \`${role}\`${servicesNote}.${getTenantScope(route) === 'cluster' ? clusterScopeNote : ''}`,
    tags: [tags.find(({ paths }) => paths.test(path))?.name],
    // The empty requirement stands for a server without `--auth`, an anonymous client, or a client certificate.
    security: [...Object.keys(securitySchemes).map((scheme) => ({ [scheme]: [role] })), {}],
    parameters: [
      ...buildParameters(params, 'path'),
      ...buildParameters(query, 'query'),
      ...buildTenantParameters(route),
    ],
    ...(body !== undefined && { requestBody: buildRequestBody(body) }),
    responses: {
      200: buildResponse(query['timeout'] === queryTimeout ? { lines: 'queryLine', ...response } : response),
      ...errorReferences,
    },
  };
}

function buildTenantParameters(route: Route): object[] {
  const scope = getTenantScope(route);
  return scope === 'cluster' ? [] : [{ $ref: `#/components/parameters/${scope === 'one' ? 'Tenant' : 'Tenants'}` }];
}

const isRequired = (schema: z.ZodType): boolean => !schema.safeParse(undefined).success;

function buildParameters(fields: RouteFields, location: 'path' | 'query'): object[] {
  return Object.entries(fields)
    .filter(([, { isUnused }]) => isUnused !== true)
    .map(([name, field]) => {
      const { description, ...schema } = convertRequestSchema(field.schema);
      return { name, in: location, description, required: isRequired(field.schema), schema };
    });
}

function buildRequestBody({ schema, binary }: RequestBody): object {
  return {
    required: isRequired(schema),
    content: {
      'application/json': { schema: convertRequestSchema(schema) },
      ...(binary !== undefined && { 'application/octet-stream': { schema: { ...binarySchema, description: binary } } }),
    },
  };
}

const binarySchema = { type: 'string', format: 'binary' };
const formatComponentName = (name: string): string => name.charAt(0).toUpperCase() + name.slice(1);
const toSchemaRef = (name: SchemaName): object => ({ $ref: `#/components/schemas/${formatComponentName(name)}` });

function buildResponse({ description, json, eventBatch, lines, events, binary, headers = {} }: RouteResponse): object {
  // OpenAPI 3.1 cannot describe the items of a stream. An extension refers to the schema of one line or event.
  const buildStreamContent = (name: SchemaName): object => ({
    schema: { type: 'string' },
    'x-item-schema': toSchemaRef(name),
  });
  return {
    description,
    headers: Object.fromEntries(
      Object.entries(headers).map(([name, text]) => [name, { description: text, schema: { type: 'string' } }]),
    ),
    content: {
      ...(json !== undefined && { 'application/json': { schema: toSchemaRef(json) } }),
      ...(eventBatch !== undefined && { 'application/cloudevents-batch+json': { schema: toSchemaRef(eventBatch) } }),
      ...(lines !== undefined && { 'application/x-ndjson': buildStreamContent(lines) }),
      ...(events !== undefined && { 'text/event-stream': buildStreamContent(events) }),
      ...Object.fromEntries([binary ?? []].flat().map((type) => [type, { schema: binarySchema }])),
    },
  };
}

const buildErrorResponses = (): object =>
  Object.fromEntries(errorStatuses.map((status) => [`Error${status}`, buildErrorResponse(status)]));

function buildErrorResponse(status: number): object {
  const codes = (Object.keys(errorCodes) as ErrorCode[]).filter((code) => errorCodes[code].http === status);
  const retryAfter = { description: 'The number of seconds to wait before a retry.', schema: { type: 'integer' } };
  return {
    description: `${errorDescriptions[status]} Error codes: ${codes.map((code) => `\`${code}\``).join(', ')}.`,
    ...(codes.some((code) => errorCodes[code].retryable) && { headers: { 'Retry-After': retryAfter } }),
    content: { 'application/json': { schema: toSchemaRef('errorResponse') } },
  };
}

/** Rewrites the schema of a number or a boolean in a form that client generators handle correctly. */
function adaptScalar(schema: JsonSchema): void {
  // Java clients do not compile with a boolean constant, or with an enum of doubles.
  if (schema.type === 'boolean') delete schema.const;
  if (schema.type === 'number' && schema.enum?.every(Number.isInteger) === true) {
    schema.type = 'integer';
    return;
  }
  // Without a format, clients use 32 bits, which cannot hold a log index or a time in milliseconds.
  const types = [schema.type].flat();
  if (types.includes('number')) schema.format = 'double';
  if (types.includes('integer') && (schema.maximum ?? Infinity) >= 2 ** 31) schema.format = 'int64';
}

function convertRequestSchema(schema: z.ZodType): JsonSchema {
  const jsonSchema = z.toJSONSchema(schema, {
    io: 'input',
    override: ({ jsonSchema: nested }) => adaptScalar(nested),
  });
  delete jsonSchema.$schema;
  return jsonSchema;
}

function buildResponseSchemas(): Record<string, JsonSchema> {
  const registry = z.registry<{ id: string }>();
  for (const [name, schema] of Object.entries(schemas)) registry.add(schema, { id: formatComponentName(name) });
  const jsonSchemas = z.toJSONSchema(registry, {
    uri: (id) => `#/components/schemas/${id}`,
    override: ({ jsonSchema }) => {
      // The schemas are strict so that tests reject undeclared fields, but a generated client must accept fields that
      // later releases add.
      if (jsonSchema.additionalProperties === false) delete jsonSchema.additionalProperties;
      // Client generators ignore `prefixItems`, and some reject `items: false`. `maxItems` already bounds a tuple, and
      // the first element of each has the most general type.
      const [firstItem] = jsonSchema.prefixItems ?? [];
      if (firstItem !== undefined) jsonSchema.items = firstItem;
      // No schema for "a number or a string" suits all generators, so leave the type open.
      if (['number', 'string'].every((name) => jsonSchema.anyOf?.some(({ type }) => type === name)))
        delete jsonSchema.anyOf;
      adaptScalar(jsonSchema);
      // Zod bounds every integer by the safe range, which only adds noise.
      if (jsonSchema.minimum === Number.MIN_SAFE_INTEGER) delete jsonSchema.minimum;
      if (jsonSchema.maximum === Number.MAX_SAFE_INTEGER) delete jsonSchema.maximum;
    },
  }).schemas;
  for (const schema of Object.values(jsonSchemas)) {
    delete schema.$schema;
    delete schema.$id;
  }
  return jsonSchemas;
}
