/** The routes that inspect and change the cluster, its archive, legal holds and deletions. Keys are operation IDs. */
import { z } from 'zod';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { parseTicket } from '../parameters/ticket.ts';
import { parseOptionalTicket } from '../parameters/deletion-request.ts';
import { getRawParameter, getIntegerParameter, parseLogIndex, getStringParameter } from '../parameters/parameters.ts';
import * as bodies from './admin-bodies.ts';
import {
  consistencySchema,
  field,
  logIndexSchema,
  optionalBoolean,
  optionalLogIndexField,
  strictBooleanField,
  optionalString,
  pathSegmentField,
  stringField,
  timeField,
  traceId,
  ignoredField,
} from './fields.ts';
import type { Route } from './route.ts';

const octetStream = 'application/octet-stream';

/** Why a route rejects clients that may read only some services. `checkRouteAccess` puts the reason in its error. */
const allServicesReasons = {
  wholeTraces: 'this request covers whole traces',
  // A digest covers the IDs of all traces, and the difference between two digests reveals the trace IDs of one block.
  digest: 'a digest covers all services',
  // File names can contain the IDs of held traces.
  archiveFiles: 'archive files contain spans from all services',
  proof: 'a proof contains spans from all services',
  log: 'the log contains spans from all services',
  deletion: 'deleting a trace removes its spans from all services',
} as const;

const notAudited = { isAudited: false } as const;
/** The gateway reads this parameter from the URL that it forwards. */
const cell = stringField(
  'On a gateway with several cells, the cell that serves the request. A node ignores it. Without it, holds, checkpoints and proofs cover all cells, other reads go to the first cell, and other changes are rejected.',
);
const skippedCellsHeader = {
  'Quorate-Skipped-Cells': 'The cells that a gateway left out because the request has no `cell` parameter.',
};
const consistency = field(
  consistencySchema,
  '`linearizable` includes everything that was committed before the request. By default, the node returns what it has applied.',
  (value) => (value === 'linearizable' ? value : 'stale'),
);
const createBooleanField = (name: 'force' | 'acceptLoss' | 'inPlace') =>
  field(optionalBoolean, bodies.descriptions[name], bodies.parseBoolean);

const statusDefaults = { method: 'GET', role: 'read', gateway: 'forward', audit: notAudited } as const;
const adminReadDefaults = { method: 'GET', role: 'admin', gateway: 'forward', query: { cell } } as const;
const adminWriteDefaults = { ...adminReadDefaults, method: 'POST', maxBodyBytes: limits.adminBodyBytesMax } as const;
const holdDefaults = {
  gateway: 'fan-out',
  tenantScope: 'one',
  requiresAllServices: allServicesReasons.wholeTraces,
} as const;
const tombstoneCursor = {
  schema: z
    .string()
    .optional()
    .describe(
      'Returns only the deletions after this cursor, or none for `latest`. An unknown cursor returns all deletions.',
    ),
  parse: getRawParameter,
};

/** Any other value selects the default. */
const downloadConsistency = field(
  optionalString,
  'With `linearizable`, the node first waits until it has every committed entry.',
  (value) => (value === 'linearizable' ? value : 'stale'),
);
const backupDefaults = { ...adminReadDefaults, requiresAllServices: allServicesReasons.log } as const;
const conditionOptions = {
  logSources: strictBooleanField(
    false,
    'Also test the resource and scope of log records, which a search does not. By default, a trace that matches only this way is reported as a gap.',
  ),
  verbatim: strictBooleanField(
    false,
    'Accept a condition that looks like a mistake, such as a list in one value. For programs that quote each value themselves.',
  ),
};
const deletionDefaults = {
  role: 'admin',
  gateway: 'merge',
  tenantScope: 'one',
  requiresAllServices: allServicesReasons.deletion,
} as const;

export const adminRoutes = {
  getClusterStatus: {
    ...statusDefaults,
    path: '/api/v1/cluster',
    summary: 'Get the status of the cluster',
    query: { consistency: ignoredField, cell },
    response: {
      description: 'The cluster as this node sees it.',
      json: 'clusterStatus',
      headers: {
        ...skippedCellsHeader,
        'Quorate-Routing':
          'Only if the request has this header: the lists of cells under which gateways have sent spans to this node.',
      },
    },
  },
  getClusterHistory: {
    ...statusDefaults,
    path: '/api/v1/cluster/history',
    summary: 'Get the recent history of the cluster',
    query: { consistency: ignoredField, cell },
    response: { description: 'The last ten minutes, as this node observed them.', json: 'clusterHistory' },
  },
  getCellSummary: {
    ...statusDefaults,
    path: '/api/v1/cluster/cell-summary',
    summary: 'Get digests of the deletions and legal holds, to compare cells',
    query: { consistency, cell },
    response: {
      description: 'Digests that are equal in cells with the same deletions and holds.',
      json: 'cellSummary',
    },
  },
  syncCells: {
    ...adminWriteDefaults,
    path: '/api/v1/cluster/sync-cells',
    summary: "Copy all deletions and legal holds to a gateway's cells that lack them",
    gateway: 'fan-out',
    requiresAllServices: allServicesReasons.deletion,
    response: { description: 'What was copied to each cell.', json: 'cellSyncResult' },
  },
  getDigest: {
    ...statusDefaults,
    path: '/api/v1/cluster/digest',
    summary: 'Get checksums of the data of a node, to compare replicas',
    tenantScope: 'cluster',
    requiresAllServices: allServicesReasons.digest,
    query: {
      index: field(logIndexSchema, 'The last log entry that the checksums cover.', (value) =>
        parseLogIndex(value, 'index must be a log index, such as ?index=42'),
      ),
      deletedThrough: field(
        logIndexSchema.optional(),
        'Computes the checksums as if exactly the deletions up to this log entry were purged. The node pauses its purge meanwhile. Without this parameter, the request fails during a purge.',
        (value) =>
          value === undefined ? null : parseLogIndex(value, 'deletedThrough must be a log index, such as 42'),
      ),
      consistency: ignoredField,
      cell,
    },
    response: { description: 'Checksums that are equal on all healthy replicas.', json: 'digest' },
  },
  addMember: {
    ...adminWriteDefaults,
    path: '/api/v1/cluster/members',
    summary: 'Add or replace a member',
    body: bodies.newMember,
    response: { description: 'The new configuration.', json: 'membership' },
  },
  removeMember: {
    ...adminWriteDefaults,
    method: 'DELETE',
    path: '/api/v1/cluster/members/:id',
    summary: 'Remove a member',
    params: { id: field(z.string(), 'The ID of the member.', bodies.parseNodeIdField) },
    query: {
      configurationIndex: field(logIndexSchema.optional(), bodies.descriptions.configurationIndex, (value) =>
        value === undefined ? null : bodies.parseConfigurationIndex(Number(value)),
      ),
      force: createBooleanField('force'),
      cell,
    },
    response: { description: 'The new configuration.', json: 'membership' },
  },
  transferLeadership: {
    ...adminWriteDefaults,
    path: '/api/v1/cluster/leader',
    summary: 'Transfer leadership to another node',
    body: bodies.leaderTransfer,
    response: { description: 'The new leader.', json: 'leader' },
  },
  requestStopPermit: {
    ...adminWriteDefaults,
    path: '/api/v1/cluster/ok-to-stop',
    summary: 'Check whether a node can stop without a loss of quorum',
    // Clients poll this route, and it changes no data.
    audit: notAudited,
    body: bodies.stopRequest,
    response: { description: 'Whether the node may stop.', json: 'stopPermit' },
  },
  changeMode: {
    ...adminWriteDefaults,
    path: '/api/v1/cluster/mode',
    summary: 'Switch between the modes cp and ap',
    body: bodies.modeChange,
    response: { description: 'The mode after the switch.', json: 'modeStatus' },
  },
  changeArchive: {
    ...adminWriteDefaults,
    path: '/api/v1/cluster/archive',
    summary: 'Skip an archive file that cannot be written, or stop archiving',
    body: bodies.archiveChange,
    response: { description: 'The status of the archive after the change.', json: 'optionalArchiveStatus' },
  },
  verifyArchive: {
    ...statusDefaults,
    path: '/api/v1/cluster/archive/verification',
    summary: 'Verify archive files against the checksums in the log',
    tenantScope: 'cluster',
    requiresAllServices: allServicesReasons.archiveFiles,
    query: {
      after: {
        schema: z.string().regex(bodies.sha256Pattern).optional().describe('The `next` cursor of the previous page.'),
        parse: (source, name) => {
          const cursor = getRawParameter(source, name);
          if (cursor === null || bodies.sha256Pattern.test(cursor)) return cursor;
          throw badRequest('invalid cursor in `after`: use the `next` value from the previous page');
        },
      },
      consistency: ignoredField,
      cell,
    },
    response: { description: 'The result of a few seconds of verification.', json: 'verificationPage' },
  },
  listArchiveFiles: {
    ...adminReadDefaults,
    path: '/api/v1/cluster/archive/files',
    summary: 'List the archive files that have the spans and log records of a time range',
    requiresAllServices: allServicesReasons.archiveFiles,
    query: {
      from: timeField('The start of the time range. By default, there is no lower bound.'),
      to: timeField('The exclusive end of the time range. By default, there is no upper bound.'),
      cell,
    },
    response: { description: 'The live files, and what they may lack.', json: 'archiveFileList' },
  },
  acceptArchiveFile: {
    ...adminWriteDefaults,
    path: '/api/v1/cluster/archive/accept',
    summary: 'Inspect an archive file, or accept one that differs from the log',
    requiresAllServices: allServicesReasons.archiveFiles,
    body: bodies.fileAcceptance,
    response: { description: 'The recorded and the stored state of the file.', json: 'fileInspection' },
  },
  downloadArchiveJournal: {
    ...adminReadDefaults,
    path: '/api/v1/cluster/archive/journal',
    summary: 'Download the archive journal for a backup',
    query: { consistency: downloadConsistency, cell },
    requiresAllServices: allServicesReasons.wholeTraces,
    skipsParameterCheck: true,
    response: { description: 'The journal, in the format of `quorate backup`.', binary: octetStream },
  },
  previewArchiveTakeOver: {
    ...adminReadDefaults,
    path: '/api/v1/cluster/archive/take-over',
    summary: 'Preview a take-over of the archive',
    requiresAllServices: allServicesReasons.wholeTraces,
    query: { acceptLoss: createBooleanField('acceptLoss'), inPlace: createBooleanField('inPlace'), cell },
    skipsParameterCheck: true,
    response: { description: 'What a take-over would change.', json: 'takeOverPreview', headers: skippedCellsHeader },
  },
  takeOverArchive: {
    ...adminWriteDefaults,
    path: '/api/v1/cluster/archive/take-over',
    summary: 'Make a restored or recovered cluster the owner of the archive',
    requiresAllServices: allServicesReasons.wholeTraces,
    body: bodies.takeOverOptions,
    response: { description: 'The status of the archive after the take-over.', json: 'optionalArchiveStatus' },
  },
  listHolds: {
    ...adminReadDefaults,
    ...holdDefaults,
    path: '/api/v1/cluster/holds',
    summary: 'List legal holds',
    audit: notAudited,
    query: { consistency, cell },
    skipsParameterCheck: true,
    response: { description: 'All holds of the tenant.', json: 'holdList' },
  },
  placeHold: {
    ...adminWriteDefaults,
    ...holdDefaults,
    path: '/api/v1/cluster/holds',
    summary: 'Place a legal hold on a trace',
    query: {
      allowMissing: field(
        optionalBoolean,
        'Place the hold even if no span of the trace is stored. A gateway sets this if another cell stores the trace.',
        (value) => value === 'true',
      ),
      cell,
    },
    body: bodies.newHold,
    response: { description: 'The holds on the trace.', json: 'holdList' },
  },
  releaseHold: {
    ...holdDefaults,
    method: 'DELETE',
    role: 'admin',
    path: '/api/v1/cluster/holds/:traceId',
    summary: 'Release a legal hold',
    params: { traceId },
    query: {
      ticket: {
        schema: optionalString.describe('The ticket of the hold. Required if the trace has several holds.'),
        parse: (source, name) => {
          const ticket = getRawParameter(source, name);
          return ticket === null ? null : parseTicket(ticket);
        },
      },
      cell,
    },
    response: { description: 'The remaining holds on the trace.', json: 'holdList' },
  },
  getCheckpoint: {
    ...adminReadDefaults,
    path: '/api/v1/cluster/checkpoint',
    summary: 'Get a checkpoint of the archive for an auditor',
    // A checkpoint is only a hash and a count of entries, and no tenant can verify a proof without one.
    tenantScope: 'selected',
    gateway: 'fan-out',
    audit: notAudited,
    skipsParameterCheck: true,
    response: { description: 'A checkpoint against which proofs can be verified.', json: 'checkpoint' },
  },
  proveTrace: {
    ...adminReadDefaults,
    path: '/api/v1/cluster/proofs/:traceId',
    summary: 'Get a Merkle proof that a trace is in the archive',
    tenantScope: 'one',
    requiresAllServices: allServicesReasons.proof,
    gateway: 'fan-out',
    audit: { readsSpans: true },
    params: { traceId },
    skipsParameterCheck: true,
    response: { description: 'The proof, and what it does not cover.', json: 'traceProof' },
  },
  downloadLog: {
    ...backupDefaults,
    path: '/api/v1/log',
    summary: 'Download the committed log for a backup',
    query: {
      after: optionalLogIndexField(
        'Return the entries after this log index. By default, the response starts at the oldest retained entry.',
        () => '`after` must be a log index (a non-negative integer)',
      ),
      consistency: downloadConsistency,
      formatLevel: {
        schema: z.int().min(1).optional().describe('The highest format level that the client can read.'),
        parse: (source, name) => getIntegerParameter(source, name) ?? undefined,
      },
      cell,
    },
    response: {
      description: 'A segment of the log, in the format of `quorate backup`.',
      binary: octetStream,
      headers: {
        ...skippedCellsHeader,
        'Quorate-Commit-Index': 'The last committed log entry.',
        'Quorate-Mode': 'The mode of the node: `cp` or `ap`.',
      },
    },
  },
  downloadExpiryMarkers: {
    ...backupDefaults,
    path: '/api/v1/log/markers',
    summary: 'Download the list of partly expired traces for a backup',
    response: {
      description: 'The fingerprints of the traces, in the format of `quorate backup`.',
      binary: octetStream,
      headers: skippedCellsHeader,
    },
  },
  listBackups: {
    ...backupDefaults,
    path: '/api/v1/backups',
    summary: 'List the backups that the cluster knows',
    response: { description: 'The backups.', json: 'backupList', headers: skippedCellsHeader },
  },
  reportBackup: {
    ...backupDefaults,
    ...adminWriteDefaults,
    path: '/api/v1/backups',
    summary: 'Record the state of a backup',
    body: bodies.backupReport,
    response: { description: 'The backups after the report.', json: 'backupList' },
  },
  forgetBackup: {
    ...backupDefaults,
    method: 'DELETE',
    path: '/api/v1/backups/:id',
    summary: 'Forget a backup that no longer exists',
    params: { id: pathSegmentField('The ID of the backup.') },
    query: { destination: stringField('Selects one of several copies that have this ID.'), cell },
    response: { description: 'The remaining backups.', json: 'backupList' },
  },
  downloadTombstones: {
    ...backupDefaults,
    path: '/api/v1/deletions/traces',
    summary: 'Download the IDs of all deleted traces for a backup',
    query: { after: tombstoneCursor, consistency, cell },
    response: {
      description: 'The deleted traces, in the format of `quorate backup`.',
      binary: octetStream,
      headers: skippedCellsHeader,
    },
  },
  downloadTenantTombstones: {
    ...deletionDefaults,
    ...adminReadDefaults,
    path: '/api/v1/deletions/tombstones',
    summary: "Download the IDs of one tenant's deleted traces",
    query: { after: tombstoneCursor, consistency, cell },
    response: { description: 'The deleted traces, which a gateway compares between its cells.', binary: octetStream },
  },
  previewDeletion: {
    ...deletionDefaults,
    method: 'POST',
    path: '/api/v1/deletions/found',
    summary: 'Count the traces that a deletion would remove',
    audit: { readsSpans: true },
    query: conditionOptions,
    body: bodies.deletionCondition,
    maxBodyBytes: limits.adminBodyBytesMax,
    response: {
      description:
        'The totals. As NDJSON, each line has more trace IDs and the totals so far, and the last line has only the totals.',
      json: 'deletionPreview',
      lines: 'deletionPreviewLine',
    },
  },
  deleteTraces: {
    ...deletionDefaults,
    method: 'POST',
    path: '/api/v1/deletions',
    summary: 'Permanently delete traces',
    query: {
      spans: {
        schema: z.int().min(0).default(0).describe('With a binary body, the number of spans in the traces.'),
        parse: (source, name) => getIntegerParameter(source, name) ?? 0,
      },
      ticket: {
        schema: optionalString.describe('With a binary body, the reason for the deletion, such as a case number.'),
        parse: (source, name) => parseOptionalTicket(getStringParameter(source, name)),
      },
      ...conditionOptions,
    },
    body: bodies.deletionRequest,
    maxBodyBytes: limits.deletionTracesMax * traceIdBytes,
    response: { description: 'The deletion. Its traces are already hidden from all reads.', json: 'deletionResult' },
  },
  listDeletions: {
    ...deletionDefaults,
    method: 'GET',
    path: '/api/v1/deletions',
    summary: 'List deletions and their progress',
    audit: notAudited,
    query: { consistency: ignoredField },
    response: { description: 'All deletions of the tenant.', json: 'deletionList' },
  },
  getDeletion: {
    ...deletionDefaults,
    method: 'GET',
    path: '/api/v1/deletions/:number',
    summary: 'Get the progress of a deletion',
    audit: notAudited,
    params: { number: pathSegmentField('The number of the deletion.') },
    query: { consistency: ignoredField },
    response: { description: 'The deletion.', json: 'deletion' },
  },
  listTenants: {
    ...statusDefaults,
    path: '/api/v1/tenants',
    summary: 'List the tenants that the client may read',
    tenantScope: 'none',
    query: { cell, consistency: ignoredField },
    response: { description: 'The tenants of the client.', json: 'tenantList' },
  },
  getTeamSettings: {
    ...statusDefaults,
    path: '/api/v1/team-settings',
    summary: 'Get the shared saved searches and the log URL template',
    query: { cell, consistency: ignoredField },
    response: { description: 'The settings from the `--team-settings` file.', json: 'teamSettings' },
  },
  listStoredTenants: {
    ...deletionDefaults,
    method: 'GET',
    path: '/api/v1/tenants/stored',
    summary: 'List the tenants that have data',
    tenantScope: 'selected',
    audit: notAudited,
    query: { consistency: ignoredField },
    response: {
      description: 'The selected tenants that have data. Without `X-Scope-OrgID`, all that the client administers.',
      json: 'storedTenants',
    },
  },
  getDeletionPermission: {
    ...statusDefaults,
    path: '/api/v1/deletions/allowed',
    summary: 'Check whether the client may delete traces',
    gateway: 'merge',
    query: { consistency: ignoredField },
    response: { description: 'The permission of the client.', json: 'deletionPermission' },
  },
} as const satisfies Record<string, Route>;
