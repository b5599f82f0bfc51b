/** The door that the files of `--auth` and `--oidc` describe. It follows them while the program runs. */
import { parseAuthFile } from '../../config/auth-file.ts';
import { FollowedFile, type FollowedFileOptions } from '../followed-file.ts';
import type { Meters } from '../metrics/meters.ts';
import type { SignInPlugin } from './sign-in/sign-in-plugin.ts';
import type { PeopleReader } from './people.ts';
import { GuardedDoor, type GuardedDoorOptions } from './guarded-door.ts';

export interface AuthOptions extends GuardedDoorOptions, Pick<FollowedFileOptions, 'logger'> {
  readonly meters: Pick<Meters, 'counters' | 'gauge'>;
}

/** The paths of the files; null: there is none. */
export interface AuthFiles {
  readonly auth: string | null;
  readonly oidc: string | null;
}

export interface OpenAuth {
  /** null: everybody may come in. */
  readonly door: GuardedDoor | null;
  readonly files: readonly FollowedFile[];
  /** null: there are no identity providers. */
  readonly people: PeopleReader | null;
  readonly signInRoutes: SignInPlugin | undefined;
}

/** Rejects with one sentence when a file is wrong. */
export async function openAuth({ auth, oidc }: AuthFiles, options: AuthOptions): Promise<OpenAuth> {
  if (auth === null) return { door: null, files: [], people: null, signInRoutes: undefined };
  if (oidc === null) {
    const { door, file } = await openDoor(auth, options);
    return { door, files: [file], people: null, signInRoutes: undefined };
  }
  // Few nodes need it, so its libraries are loaded only for them.
  const { openSignIn } = await import('./sign-in/open-sign-in.ts');
  const signIn = await openSignIn(oidc, options);
  const { people } = signIn;
  const { door, file } = await openDoor(auth, { ...options, people });
  signIn.onChange = () => door.forgetPeople();
  return { door, files: [file, signIn.file], people, signInRoutes: signIn.routesFor(door) };
}

async function openDoor(
  path: string,
  options: AuthOptions,
): Promise<{ readonly door: GuardedDoor; readonly file: FollowedFile }> {
  let door: GuardedDoor | undefined;
  const use = (text: string): void => {
    const file = parseAuthFile(text);
    if (door === undefined) door = new GuardedDoor(file, options);
    else door.use(file);
  };
  const file = await FollowedFile.open(path, { ...options, flag: 'auth', use });
  return { door: door as unknown as GuardedDoor, file };
}
