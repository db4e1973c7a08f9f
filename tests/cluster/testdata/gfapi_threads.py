"""gfapi_threads.py SERVER MOUNT: threads use the same names and descriptors of the volume v through libgfapi.

MOUNT is another client's view of the volume. The program fails loudly.
"""
import ctypes, errno, os, sys, threading, traceback

server, mount = sys.argv[1:]
gfapi = ctypes.CDLL('libgfapi.so.0', use_errno=True)
pointer, size = ctypes.c_void_p, ctypes.c_long
threads = 4


def call(name, *args, returns=ctypes.c_int):
    function = gfapi['glfs_' + name]
    function.restype = returns
    result = function(*args)
    if result is None or result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), name)
    return pointer(result) if returns is pointer else result


def together(function):
    """Calls function in each thread, with that thread's number."""
    start = threading.Barrier(threads)
    running = [threading.Thread(target=lambda i=i: (start.wait(), function(i))) for i in range(threads)]
    for t in running:
        t.start()
    for t in running:
        t.join()


def contents(name):
    return open(mount + '/' + name.decode(), 'rb').read()


def create_one_name(name):
    """The threads that lose the race get descriptors whose GFID libgfapi does not know."""
    def create(i):
        fd = call('creat', fs, name, os.O_RDWR, 0o644, returns=pointer)
        call('lseek', fd, size(i), os.SEEK_SET, returns=size)
        call('write', fd, b'%d' % i, size(1), 0, returns=size)
        call('fchmod', fd, 0o600)
        call('fstat', fd, ctypes.create_string_buffer(256))
        call('close', fd)
    together(create)
    assert contents(name) == b'0123', name


def create_exclusively(name):
    winners = []

    def create(i):
        try:
            call('close', call('creat', fs, name, os.O_RDWR | os.O_EXCL, 0o644, returns=pointer))
            winners.append(i)
        except OSError as e:
            assert e.errno == errno.EEXIST, e
    together(create)
    assert len(winners) == 1, winners


def append_through_one_descriptor(name):
    fd = call('creat', fs, name, os.O_WRONLY | os.O_APPEND, 0o644, returns=pointer)
    together(lambda i: call('write', fd, b'%d' % i, size(1), 0, returns=size))
    call('close', fd)
    assert sorted(contents(name)) == list(b'0123'), name


def fail(args):
    traceback.print_exception(args.exc_value)
    os._exit(1)


threading.excepthook = fail
fs = call('new', b'v', returns=pointer)
call('set_volfile_server', fs, b'tcp', server.encode(), 24007)
call('set_logging', fs, b'/dev/null', 0)
call('init', fs)
for number in range(20):
    for race in create_one_name, create_exclusively, append_through_one_descriptor:
        race(b'%s%d' % (race.__name__.encode(), number))
os._exit(0)
