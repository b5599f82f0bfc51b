/** The response of /api/v1/tenants. */
import type { TenantList } from '../../../common/tenants.ts';
import { boolean, object, schemaFor, strings } from './object.ts';

export const tenantList = schemaFor<TenantList>()(
  object({
    tenants: [strings, 'The tenants that the client may select by name. Only `default` on a cluster without tenants.'],
    canSelectAny: [boolean, 'Whether the client has the tenant `*`, and may also select tenants that are not listed.'],
    selected: [
      strings,
      'The tenants that a read with the same `X-Scope-OrgID` header covers, or `*` for all. Empty if the client has different service restrictions in those tenants, in which case it must select a single tenant.',
    ],
  }),
);
