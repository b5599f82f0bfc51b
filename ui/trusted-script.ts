/** Trusted Types policy for worker URLs. It accepts only scripts from the node's own origin. */
interface TrustedTypesPolicy {
  createScriptURL(url: string): string;
}
declare global {
  // Not supported by all browsers.
  var trustedTypes: { createPolicy(name: string, policy: TrustedTypesPolicy): TrustedTypesPolicy } | undefined;
}

const policy = globalThis.trustedTypes?.createPolicy('quorate', {
  createScriptURL: (url) => {
    if (new URL(url, location.href).origin !== location.origin) throw new Error(`${url} is not served by this node`);
    return url;
  },
});

export const toTrustedScriptUrl = (url: string): string => policy?.createScriptURL(url) ?? url;
