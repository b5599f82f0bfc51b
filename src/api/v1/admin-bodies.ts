/** The request bodies of the routes that change the cluster, its archive or its data. */
import { z } from 'zod';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { asIndex, asNodeId, isNodeId, type LogIndex, modes, type NodeId } from '../../raft/types.ts';
import { parseTicket } from '../parameters/ticket.ts';
import { parseDeletionCondition, parseDeletionRequest } from '../parameters/deletion-request.ts';
import { isObject } from '../json/json-fields.ts';
import { type RawParameters, parseTraceId } from '../parameters/parameters.ts';
import { logIndexSchema, optionalBoolean, optionalString, timeFormats, validate } from './fields.ts';
import type { RequestBody } from './route.ts';

export const sha256Pattern = /^[\da-f]{64}$/;

export const descriptions = {
  configurationIndex:
    'The `configurationIndex` from the cluster status. If the membership has changed since, the request fails with 409.',
  force: 'Remove the member even if some spans exist only on its disk.',
  acceptLoss:
    'Take over a location that has no ownership marker and lacks archived files. The missing files are dropped from the archive. This also allows purging traces that this cluster has deleted but that are under a legal hold in the previous cluster, and ignoring a corrupt list of holds or a missing file that may contain held traces.',
  inPlace:
    'Adopt the files of a previous cluster that ran Quorate 0.6.0 or older without copying them to new names. Use it only if that cluster can never run again.',
  ticket: `The reason for the request, such as a case number. At most ${limits.ticketCharactersMax} characters. It is stored permanently.`,
};

const ticket = z.string().describe(descriptions.ticket);

const declareBody = <Schema extends z.ZodType, Value>(
  schema: Schema,
  parse: (body: unknown, schema: Schema, nowMs: number) => Value,
): RequestBody<Value> => ({ schema, parse: (body, nowMs) => parse(body, schema, nowMs) });

/** Checks only that `body` is an object without unknown keys, so that its fields can have their own error messages. */
function requireKnownKeys(body: unknown, { shape }: z.ZodObject, message: string): RawParameters {
  if (isObject(body) && Object.keys(body).every((key) => Object.hasOwn(shape, key))) return body;
  throw badRequest(message);
}

export function parseNodeIdField(value: unknown, name: string): NodeId {
  if (typeof value === 'string' && isNodeId(value)) return asNodeId(value);
  throw badRequest(`${name} must be a node ID such as n4, got ${JSON.stringify(value ?? null).slice(0, 64)}`);
}

export const parseConfigurationIndex = (value: unknown): LogIndex =>
  asIndex(
    validate(logIndexSchema, value, 'configurationIndex must be a log index, as returned by `GET /api/v1/cluster`'),
  );

/** Accepts booleans and their string forms. An absent value is false. */
export function parseBoolean(value: unknown, name: string): boolean {
  if (value === true || value === 'true') return true;
  if (value === undefined || value === false || value === 'false') return false;
  throw badRequest(`${name} must be true or false`);
}

export const newMember = declareBody(
  z.strictObject({
    id: z.string().describe('The ID of a node that is waiting to be added.'),
    replaces: z.string().nullish().describe('The member to remove once the new one has caught up.'),
    configurationIndex: logIndexSchema.nullish().describe(descriptions.configurationIndex),
    force: z.boolean().nullish().describe('Replace the member even if some spans exist only on its disk.'),
  }),
  (body, schema) => {
    const { id, replaces, configurationIndex, force } = requireKnownKeys(
      body,
      schema,
      'the body must be {"id": "ID"}, with optional "replaces": "ID", "configurationIndex": NUMBER and "force": true',
    );
    return {
      node: parseNodeIdField(id, 'id'),
      replaces: replaces == null ? null : parseNodeIdField(replaces, 'replaces'),
      expected: configurationIndex == null ? null : parseConfigurationIndex(configurationIndex),
      force: parseBoolean(force ?? false, 'force'),
    };
  },
);

/** Parses to the ID of the new leader, or to null if the cluster should choose one. */
export const leaderTransfer = declareBody(
  z.strictObject({ to: optionalString.describe('The new leader. By default, the cluster chooses one.') }).optional(),
  (body, schema): NodeId | null => {
    if (body === undefined) return null;
    const message = 'the body must be {"to": "ID"} to name the new leader, or {} to let the cluster choose it';
    const { to } = requireKnownKeys(body, schema.unwrap(), message);
    if (to === undefined) return null;
    if (typeof to === 'string') return asNodeId(to);
    throw badRequest(`"to" must be a node ID such as n2, got ${JSON.stringify(to).slice(0, 64)}`);
  },
);

export const stopRequest = declareBody(
  z.strictObject({ all: optionalBoolean.describe('Permit all nodes to stop, not only this one.') }).optional(),
  (body) => {
    const { all = false, ...unknownFields } = (body ?? {}) as RawParameters;
    if (typeof all === 'boolean' && Object.keys(unknownFields).length === 0) return { all };
    throw badRequest('the body must be {}, or {"all": true} to let all nodes stop');
  },
);

export const modeChange = declareBody(
  z.strictObject({
    mode: z.enum(modes).describe('The new mode.'),
    modeEpoch: logIndexSchema
      .nullish()
      .describe('The `modeEpoch` from the cluster status. If the mode has changed since, the request fails with 409.'),
  }),
  (body, schema) => {
    const message = 'the body must be {"mode": "cp"} or {"mode": "ap"}, with optional "modeEpoch": NUMBER';
    const { mode, modeEpoch } = validate(schema, body, message);
    return { mode, expected: modeEpoch ?? null };
  },
);

export const archiveChange = declareBody(
  z.strictObject({
    what: z
      .enum(['skip', 'stop'])
      .describe('`skip` skips a pending archive file that cannot be written. `stop` ends archiving.'),
    archivedTo: logIndexSchema.describe(
      'The `archive.archivedTo` from the cluster status. If the archive has advanced since, the request fails with 409.',
    ),
  }),
  (body, schema) => {
    const message =
      'the body must be {"what": "skip"} or {"what": "stop"}, with "archivedTo" as returned by `GET /api/v1/cluster`';
    const { what, archivedTo } = validate(schema, body, message);
    return { what, expected: asIndex(archivedTo) };
  },
);

export const takeOverOptions = declareBody(
  z
    .strictObject({
      acceptLoss: optionalBoolean.describe(descriptions.acceptLoss),
      inPlace: optionalBoolean.describe(descriptions.inPlace),
    })
    .optional(),
  (body, schema) => {
    const message = 'the body must be a JSON object, with optional "acceptLoss": true and "inPlace": true';
    const { acceptLoss, inPlace } = requireKnownKeys(body === undefined ? {} : body, schema.unwrap(), message);
    return { acceptLoss: parseBoolean(acceptLoss, 'acceptLoss'), inPlace: parseBoolean(inPlace, 'inPlace') };
  },
);

/** In the parsed value, `sha256` is undefined to only inspect the file, and null to accept that the file is lost. */
export const fileAcceptance = declareBody(
  z.strictObject({
    file: z.string().describe('The name of the archive file.'),
    ticket,
    accept: z
      .strictObject({
        sha256: z
          .string()
          .regex(sha256Pattern)
          .nullable()
          .describe('The `stored.sha256` from the inspection, or null to accept that the file is lost.'),
        acceptLoss: z
          .boolean()
          .optional()
          .describe('Accept the file even if traces under a legal hold may have lost spans or been altered.'),
      })
      .optional()
      .describe('Accepts the stored file in place of the recorded one. Without it, the file is only inspected.'),
  }),
  (body, schema) => {
    const message =
      'the body must be {"file": "NAME", "ticket": "TICKET"} to inspect a file; to accept it, add "accept": {"sha256": "HASH"} with the stored hash, or with null for a lost file';
    const { accept, ...fields } = requireKnownKeys(body, schema, message);
    const request = validate(schema, fields, message);
    const acceptance = validate(schema.shape.accept, accept, message);
    return {
      name: request.file,
      ticket: parseTicket(request.ticket),
      sha256: acceptance?.sha256,
      acceptLoss: acceptance?.acceptLoss ?? false,
    };
  },
);

export const newHold = declareBody(
  z.strictObject({ traceId: z.string().describe('The ID of the trace to hold.'), ticket }),
  (body, schema) => {
    const hold = validate(schema, body, 'the body must be {"traceId": "ID", "ticket": "TICKET"}');
    return { traceId: parseTraceId(hold.traceId), ticket: parseTicket(hold.ticket) };
  },
);

const whereSchema = z.string().min(1).describe('A query that selects the traces, such as `user.id=4711`.');
const deletionRange = {
  from: optionalString.describe(`Only spans that started at or after this time match. ${timeFormats}`),
  to: optionalString.describe(`Only spans that started before this time match. ${timeFormats}`),
};
const confirmSchema = z
  .int()
  .describe('The number of traces that the preview found. If it differs now, nothing is deleted.');

export const deletionCondition = declareBody(
  z.strictObject({ where: whereSchema, ...deletionRange }),
  (body, _schema, nowMs) => parseDeletionCondition(body, nowMs),
);

export const deletionRequest = {
  ...declareBody(
    z.union([
      z.strictObject({
        traceId: z.string().describe('The ID of the trace to delete.'),
        confirm: confirmSchema.optional(),
        ticket: ticket.nullish(),
        ...deletionRange,
      }),
      z.strictObject({ where: whereSchema, confirm: confirmSchema, ticket: ticket.nullish(), ...deletionRange }),
    ]),
    (body, _schema, nowMs) => (body instanceof Uint8Array ? body : parseDeletionRequest(body, nowMs)),
  ),
  binary: 'The IDs of the traces to delete, 16 bytes each.',
};

const count = z.int().min(0);
export const backupReport = declareBody(
  z.object({
    id: z
      .string()
      .regex(/^[\da-f]{16}$/)
      .describe('The random ID in the manifest of the backup.'),
    destination: z.string().min(1).max(limits.backupDestinationCharactersMax).describe('The directory or bucket.'),
    host: z.string().max(255).describe('The machine that has the directory. Empty for a bucket.'),
    first: count.describe('The first log entry in the backup.'),
    last: count.describe('The last log entry in the backup.'),
    startMs: count.describe('No entry was written before this time, in milliseconds since the Unix epoch.'),
    endMs: count.describe('When the last entry was written, in milliseconds since the Unix epoch.'),
    purgedDeletion: count.describe('The traces of all deletions up to this number are gone from the backup.'),
    gaps: count.describe('The number of ranges that cannot be restored.'),
    isDiscontinued: z.boolean().describe('Whether the log of this cluster does not continue the backup.'),
    hasNewData: z.boolean().describe('Whether the run copied any entry other than reports.'),
  }),
  (body, schema) => validate(schema, body, 'the body must be a report of `quorate backup`'),
);
