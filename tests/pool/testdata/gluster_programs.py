"""gluster_programs.py SERVER VOLUME MOUNT PROGRAM...: programs of GlusterFS's clients, which run until they are killed.

Each repeats a round of calls on a file that is named after it, and prints "TIME PROGRAM ok ROUND", or the call that has
failed and its error in place of "ok ROUND". The rounds of the first five append their number and sync it.

  flock    holds a flock, on the mount
  ranges   holds a lock on the mount that it has partly unlocked, as qemu and SQLite do
  fcntl    holds a lock on the first byte, through libgfapi
  api      has no lock, through libgfapi
  plain    has no lock, on the mount. It also changes names
  deleted  writes to a file without a name, on the mount
  qemu     writes to a disk with qemu-io, flushes it and reads it back
"""
import ctypes, errno, fcntl, os, struct, subprocess, sys, threading, time

server, volume, mount, *programs = sys.argv[1:]


def on_mount(name):
    fd = os.open(mount + '/' + name, os.O_CREAT | os.O_WRONLY | os.O_APPEND, 0o666)
    if name == 'flock':
        fcntl.flock(fd, fcntl.LOCK_EX)
    elif name == 'ranges':
        fcntl.lockf(fd, fcntl.LOCK_EX, 2, 0)
        fcntl.lockf(fd, fcntl.LOCK_UN, 1, 1)
    return lambda n: [('write', lambda: os.write(fd, b'%d\n' % n)), ('fsync', lambda: os.fsync(fd))]


def plain(_):
    path = mount + '/plain'
    append = on_mount('plain')
    return lambda n: append(n) + [('mkdir', lambda: os.mkdir(f'{path}-{n}')),
                                  ('rename', lambda: os.rename(f'{path}-{n}', f'{path}-{n}-new')),
                                  ('rmdir', lambda: os.rmdir(f'{path}-{n}-new'))]


def deleted(name):
    fd = os.open(mount + '/' + name, os.O_CREAT | os.O_RDWR, 0o666)
    os.unlink(mount + '/' + name)
    return lambda n: [('write', lambda: os.pwrite(fd, b'%d\n' % n, 0))]


def through_libgfapi(name):
    gfapi = ctypes.CDLL('libgfapi.so.0', use_errno=True)

    def call(function, *args, returns=ctypes.c_int):
        function = gfapi['glfs_' + function]
        function.restype = returns
        result = function(*args)
        if result is None or result < 0:
            raise OSError(ctypes.get_errno(), function.__name__)
        return ctypes.c_void_p(result) if returns is ctypes.c_void_p else result

    fs = call('new', volume.encode(), returns=ctypes.c_void_p)
    call('set_volfile_server', fs, b'tcp', server.encode(), 24007)
    call('set_logging', fs, f'{mount}-{name}.log'.encode(), 7)
    call('init', fs)
    fd = call('creat', fs, name.encode(), os.O_WRONLY | os.O_APPEND, 0o666, returns=ctypes.c_void_p)
    if name == 'fcntl':
        call('posix_lock', fd, fcntl.F_SETLK, struct.pack('hhqqi4x', fcntl.F_WRLCK, 0, 0, 1, 0))
    return lambda n: [('write', lambda: call('write', fd, b'%d\n' % n, ctypes.c_long(len(b'%d\n' % n)), 0)),
                      ('fsync', lambda: call('fsync', fd, None, None))]


def qemu(name):
    disk = f'gluster://{server}/{volume}/{name}'
    subprocess.run(['qemu-img', 'create', '-q', disk, '8M'], check=True, stderr=subprocess.DEVNULL)
    io = subprocess.Popen(['qemu-io', '-f', 'raw', '-t', 'writeback', disk], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0)

    def say(command):
        io.stdin.write(command.encode())
        reply = b''
        while not reply.endswith(b'qemu-io> '):
            reply += io.stdout.read(4096) or sys.exit('qemu-io has exited')
        for number in errno.errorcode if b'failed' in reply else ():
            if b'failed: ' + os.strerror(number).encode() in reply:
                raise OSError(number, command)
        if b'verification failed' in reply:
            raise OSError(errno.EBADMSG, command)

    say('')
    return lambda n: [('write', lambda: say(f'write -P {n % 256} {n % 100 * 64}k 64k\n')),
                      ('flush', lambda: say('flush\n')),
                      ('read', lambda: say(f'read -P {n % 256} {n % 100 * 64}k 64k\n'))]


def run(name):
    calls = {'plain': plain, 'deleted': deleted, 'fcntl': through_libgfapi, 'api': through_libgfapi,
             'qemu': qemu}.get(name, on_mount)(name)
    for n in range(1, 1 << 30):
        result = f'ok {n}'
        for what, do in calls(n):
            try:
                do()
            except OSError as e:
                result = f'{what} {errno.errorcode.get(e.errno, e.errno)}'
                break
        os.write(1, f'{time.time():.2f} {name} {result}\n'.encode())
        time.sleep(0.1)


for program in programs:
    threading.Thread(target=run, args=[program]).start()
