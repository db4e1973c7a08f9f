"""The programs of TestLinuxNFSClient. They run in the current directory until /run/stop exists, and fail loudly."""
import fcntl, os, random, sqlite3, subprocess, sys, threading, time, traceback


def running():
    return not os.path.exists('/run/stop')


def exercise():
    """Like fsx: writes, truncations and uncached reads of one file, compared with a copy in memory."""
    want, fd = bytearray(), os.open('random', os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o444)
    while running():
        at, n, kind = random.randrange(3 << 20), random.randrange(1, 200000), random.random()
        if kind < 0.6:
            data = random.randbytes(n)
            want.extend(bytes(max(0, at - len(want))))
            want[at:at + n] = data
            os.pwrite(fd, data, at)
        elif kind < 0.7:
            want = want[:at].ljust(at, b'\0')
            os.ftruncate(fd, at)
        else:
            os.fsync(fd)
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
            assert os.pread(fd, n, at) == want[at:at + n]
        time.sleep(0.05)
    os.close(fd)
    assert open('random', 'rb').read() == want


def database():
    db, rows = sqlite3.connect('db'), 0
    db.execute('create table t(x)')
    while running():
        db.executemany('insert into t values(?)', [('x' * 500,)] * 10)
        db.commit()
        rows += 10
        time.sleep(0.05)
    assert db.execute('pragma integrity_check').fetchone() == ('ok',)
    assert db.execute('select count(*) from t').fetchone() == (rows,)


def copy():
    """Creates, renames and removes all the time, so that a server dies with such calls unanswered."""
    while running():
        subprocess.run(['sh', '-ec', 'cp -a "$0" new; mv new copy; diff -r "$0" copy; rm -r copy', sys.argv[1]], check=True)


def hold():
    """Writes under a lock, and notes each pause."""
    fd = os.open('f', os.O_RDWR | os.O_CREAT)
    fcntl.lockf(fd, fcntl.LOCK_EX)
    open('/run/locked', 'w').close()
    while running():
        began = time.monotonic()
        os.pwrite(fd, b'text', 0)
        os.fsync(fd)
        if (took := time.monotonic() - began) > 0.5:
            print('a pause of %.1f s' % took, flush=True)
        time.sleep(0.1)
    while not os.path.exists('/run/unlock'):
        time.sleep(0.1)


def fail(args):
    traceback.print_exception(args.exc_value)
    os._exit(1)


threading.excepthook = fail
threads = [threading.Thread(target=f) for f in (exercise, database, copy, hold)]
for t in threads:
    t.start()
for t in threads:
    t.join()
print('all is well')
