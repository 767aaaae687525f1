import { Suspense } from "react";

// This page ends only when another request with the same key arrives, so a client can tell without
// a clock whether it got the first part early. With `?seconds`, it ends after that time.
const waiting = (globalThis.waiting ??= new Map());

async function Rest({ done }) {
  await done;
  return <p>the last part</p>;
}

export default async function Stream({ searchParams }) {
  const { key, finish, seconds = 60 } = await searchParams;
  if (finish) {
    waiting.get(key)?.();
    return <p>finished</p>;
  }
  const done = new Promise((resolve) => {
    waiting.set(key, resolve);
    setTimeout(resolve, seconds * 1000).unref();
  }).then(() => waiting.delete(key));
  return (
    <Suspense fallback={<p>the first part</p>}>
      <Rest done={done} />
    </Suspense>
  );
}
