/** Downloads the proof of a trace, and reports what it does not cover. */
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import { findProofShortfall } from '../../../src/common/proof-coverage.ts';
import { formatClock } from '../../format.ts';
import { settings } from '../../settings.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { saveFile } from '../../shared/save-file.ts';
import { fetchFromTenant } from './admin-access.ts';
import { MessageDialog } from './forms.tsx';
import { useAction } from './use-action.ts';

export function ProofButton({ tenant, traceId }: { readonly tenant: string; readonly traceId: string }) {
  const action = useAction();
  return (
    <>
      <button disabled={action.isRunning} onClick={() => action.run(() => downloadProof(tenant, traceId))}>
        Download proof
      </button>
      {action.error === null ? null : (
        <MessageDialog title="No complete proof" close={action.clearError}>
          <ErrorMessage error={action.error} />
        </MessageDialog>
      )}
    </>
  );
}

/** Saves a proof that covers only a part of the trace too, under a name that marks it, and then rejects. */
async function downloadProof(tenant: string, traceId: string): Promise<void> {
  const response = await fetchFromTenant<ApiResponse<'proveTrace'>>(tenant, `/api/v1/cluster/proofs/${traceId}`);
  const shortfall = findProofShortfall(traceId, response, (ms) => formatClock(ms, settings.peek().zone));
  if (response.proof !== null)
    saveFile(`${traceId}${shortfall === null ? '' : ' incomplete'}.proof`, 'application/octet-stream', [
      response.proof,
    ]);
  if (shortfall !== null)
    throw new Error(`${response.proof === null ? '' : 'A partial proof was saved: '}${shortfall.message}.`);
}
