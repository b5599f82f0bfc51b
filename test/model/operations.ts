/** The operations of the model-based test. After each one, everything that clients can read is compared with the model. */
import type { Context } from './context.ts';
import { isRunning } from './deployment.ts';
import {
  deleteByCondition,
  deleteById,
  deleteDuringOutage,
  deleteHeldInOneCell,
  deleteUnreplicated,
} from './operations/deletion.ts';
import { backUp, recover, restore, restoreSnapshot } from './operations/disaster.ts';
import { crash, corruptArchiveFile, killNode, repairFile, restartNode } from './operations/faults.ts';
import { corruptPack, packCell } from './operations/packs.ts';
import { addCell, listSafeguards, omitFlag, rotateKey } from './operations/reconfiguration.ts';
import {
  attemptUnauthorized,
  expire,
  exportSpans,
  hold,
  listHoldable,
  listProvable,
  prove,
  release,
  searchArchive,
} from './operations/traces.ts';

export interface Operation {
  readonly weight: number;
  /** Preconditions. The operation is drawn only while all of them hold. */
  readonly requires?: readonly ((context: Context) => boolean)[];
  /** Acts on the deployment, checks the immediate result, and updates the model. */
  readonly run: (context: Context) => Promise<void>;
}

const hasArchive = ({ configuration }: Context): boolean => configuration.hasArchive;
const hasProofs = ({ configuration }: Context): boolean => configuration.hasProofs;
const hasAuth = ({ configuration }: Context): boolean => configuration.hasAuth;
const isAp = ({ configuration }: Context): boolean => configuration.mode === 'ap';
const packsEagerly = ({ configuration }: Context): boolean => configuration.packAfter === '1s';
const hasCells = ({ deployment }: Context): boolean => deployment.cells.length > 1;
const hasReplicas = ({ deployment }: Context): boolean => deployment.nodes.length > deployment.cells.length;
const isAllUp = ({ deployment }: Context): boolean => deployment.nodes.every(isRunning);
const isCorrupt = ({ corruption }: Context): boolean => corruption !== null;
const hasBackup = ({ backup }: Context): boolean => backup !== null;
const hasHolds = ({ model }: Context): boolean => model.holds.size > 0;
const hasArchived = ({ model }: Context): boolean =>
  model.spans.some((span) => span.state === 'stored' && span.archive);
const canHold = (context: Context): boolean => hasArchive(context) && listHoldable(context).length > 0;
const canProve = (context: Context): boolean => hasProofs(context) && listProvable(context).length > 0;
const hasSafeguards = (context: Context): boolean => listSafeguards(context).length > 0;
const hasHashKey = ({ configuration }: Context): boolean => configuration.redactsAttributes;
/** A new cell would become the home of some traces, so it is added only once all spans are from an earlier hour. */
const canAddCell = ({ deployment, model }: Context): boolean =>
  deployment.cells.length === 2 && model.spans.every(({ storedHour }) => storedHour < model.hour);
const not =
  (predicate: (context: Context) => boolean) =>
  (context: Context): boolean =>
    !predicate(context);

export const operations = {
  export: { weight: 10, run: exportSpans },
  expire: { weight: 14, run: expire },
  pack: { weight: 6, requires: [packsEagerly, isAllUp], run: packCell },
  hold: { weight: 10, requires: [canHold], run: hold },
  release: { weight: 6, requires: [hasHolds], run: release },
  'search-archive': { weight: 3, requires: [hasArchived], run: searchArchive },
  prove: { weight: 6, requires: [canProve, not(isCorrupt)], run: prove },
  'attempt-without-rights': { weight: 3, requires: [hasAuth], run: attemptUnauthorized },

  'delete-by-id': { weight: 6, run: deleteById },
  'delete-by-condition': { weight: 8, run: deleteByCondition },
  'delete-held-in-one-cell': { weight: 4, requires: [hasCells, canHold], run: deleteHeldInOneCell },
  'delete-during-outage': { weight: 3, requires: [hasCells], run: deleteDuringOutage },
  'delete-unreplicated': { weight: 14, requires: [isAp, hasReplicas, not(hasCells), isAllUp], run: deleteUnreplicated },

  'back-up': { weight: 6, run: backUp },
  restore: { weight: 8, requires: [hasBackup, not(isCorrupt)], run: restore },
  recover: { weight: 6, requires: [hasReplicas, not(isCorrupt)], run: recover },
  'restore-snapshot': {
    weight: 3,
    requires: [hasArchive, not(hasCells), not(hasReplicas), not(isCorrupt)],
    run: restoreSnapshot,
  },

  'omit-flag': { weight: 3, requires: [hasSafeguards, isAllUp], run: omitFlag },
  'rotate-key': { weight: 3, requires: [hasHashKey, isAllUp], run: rotateKey },
  'add-cell': { weight: 8, requires: [canAddCell, isAllUp, not(isCorrupt)], run: addCell },

  crash: { weight: 2.5, run: crash },
  'kill-node': { weight: 6, requires: [hasReplicas, isAllUp], run: killNode },
  'restart-node': { weight: 10, requires: [not(isAllUp)], run: restartNode },
  'flip-bit': { weight: 6, requires: [hasArchived, not(isCorrupt)], run: corruptArchiveFile },
  'flip-pack-bit': { weight: 5, requires: [packsEagerly, isAllUp], run: corruptPack },
  'repair-file': { weight: 10, requires: [isCorrupt], run: repairFile },
} satisfies Record<string, Operation>;
