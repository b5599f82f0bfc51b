/** Request headers that authenticate a test client and select its tenants. */
import { tenantHeader } from '../../src/common/tenants.ts';
import { deriveTestToken } from './secrets.ts';

/** The headers of a client from `createTokenEntry`. `tenants` is the value of X-Scope-OrgID. */
export const asClient = (name: string, tenants?: string): Record<string, string> => ({
  authorization: `Bearer ${deriveTestToken(name)}`,
  ...(tenants !== undefined && { [tenantHeader]: tenants }),
});
