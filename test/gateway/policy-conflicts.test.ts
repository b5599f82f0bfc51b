/** A node that weakens the safety policy stays ready and rejects requests quickly, so it would look the least busy. */
import { expect, onTestFinished, test } from 'vitest';
import { silentLogger } from '../../src/common/logger.ts';
import { Member } from '../../src/gateway/member.ts';
import { ManualClock } from '../support/manual-clock.ts';

test.each([
  { node: 'n1', setting: 'tenants', isReady: false, canAcceptSpans: false },
  { node: 'n1', setting: 'redaction', isReady: true, canAcceptSpans: false },
  { node: 'n1', setting: 'archive', isReady: true, canAcceptSpans: true },
  { node: 'n2', setting: 'tenants', isReady: true, canAcceptSpans: true },
] as const)(
  'if $node lacks $setting, n1 is eligible only for the requests that it serves',
  ({ node, setting, ...expected }) => {
    // The member is never probed, so nothing connects to its address.
    const member = new Member('http://127.0.0.1:4318', {
      clock: new ManualClock(),
      logger: silentLogger,
      nodeCredentials: { token: null, ca: null, certificate: null },
      isConfigured: true,
      hasHealthyPeer: () => true,
      onStatus: () => undefined,
    });
    onTestFinished(() => member.close());
    const policy = { settings: [], conflicts: [{ node, settings: [setting], message: '' }] };
    member.status = {
      id: 'n1',
      clusterId: 'c',
      mode: 'cp',
      role: 'follower',
      ready: true,
      disk: null,
      members: [],
      policy,
    };
    expect({ isReady: member.isReady, canAcceptSpans: member.canAcceptSpans }).toEqual(expected);
  },
);
