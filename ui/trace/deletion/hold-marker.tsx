/** Marks a trace that is under a legal hold, and offers its proof. Each tenant's trace has its own holds and proof. */
import { Fragment } from 'preact';
import { defaultTenant } from '../../../src/common/tenants.ts';
import { truncateMiddle } from '../../format.ts';
import type { Hold } from '../../views/records/hold-requests.ts';
import { ProofButton } from '../../views/records/proof-button.tsx';

const maxLabelLength = 32;

export function HoldMarker({ traceId, holds }: { readonly traceId: string; readonly holds: readonly Hold[] }) {
  const holdsByTenant = Map.groupBy(holds, ({ tenant = defaultTenant }) => tenant);
  return (
    <>
      {Array.from(holdsByTenant, ([tenant, tenantHolds]) => {
        const tickets = tenantHolds.map(({ ticket }) => ticket).join(', ');
        const label = tenant === defaultTenant ? tickets : `${tickets} (${tenant})`;
        return (
          <Fragment key={tenant}>
            <a class="badge accent" href="/ui/records" title={label}>
              Legal hold: {truncateMiddle(label, maxLabelLength)}
            </a>
            <ProofButton tenant={tenant} traceId={traceId} />
          </Fragment>
        );
      })}
    </>
  );
}
