/** The response of /api/v1/tenants. */
import type { TenantList } from '../../../common/tenants.ts';
import { boolean, object, schemaFor, string, strings } from './object.ts';

export const tenantList = schemaFor<TenantList>()(
  object({
    tenants: [strings, 'The tenants that the client may select by name. Only `default` on a cluster without tenants.'],
    canSelectAny: [boolean, 'Whether the client has the tenant `*`, and may also select tenants that are not listed.'],
    selected: [
      strings,
      'The tenants that a read with the same `X-Scope-OrgID` header covers, or `*` for all. Empty if the client has different service restrictions in those tenants, in which case it must select a single tenant.',
    ],
    client: [
      object({
        id: [string, 'An opaque ID of the client, which stays the same when its token is replaced.'],
        name: [string, 'The name in the `--auth` file, or from the identity provider.'],
        isAnonymous: [boolean, 'Whether the request had no credentials.'],
      }).optional(),
      'The client that sent the request. Absent without `--auth`.',
    ],
  }),
);
