"""A master or an agent of Apache Mesos, configured by MESOS_* variables. An agent follows each master that its input names."""
import ctypes, os, struct, sys
from mesos.interface import Scheduler, mesos_pb2
from mesos.scheduler import MesosSchedulerDriver, _scheduler

mesos, detector = ctypes.CDLL(_scheduler.__file__), ctypes.c_void_p()
if os.environ['MESOS_NUM_SLAVES'] != '0':
    # The agent must not follow the master in its own process. The method that appoints that one only stores `this` now.
    appoint = mesos._ZN5mesos6master8detector24StandaloneMasterDetector7appointERK6OptionINS_10MasterInfoEE
    appoint = ctypes.cast(appoint, ctypes.c_void_p).value
    assert ctypes.CDLL(None).mprotect(ctypes.c_void_p(appoint & ~4095), 8192, 7) == 0
    code = '\x48\xb8' + struct.pack('Q', ctypes.addressof(detector)) + '\x48\x89\x38\xc3'  # mov rax, detector; mov [rax], rdi; ret
    ctypes.memmove(appoint, code, len(code))

# The address 'local' starts a cluster in this process.
driver = MesosSchedulerDriver(Scheduler(), mesos_pb2.FrameworkInfo(user='', name='unused'), 'local')
for line in iter(sys.stdin.readline, ''):
    pid = ctypes.create_string_buffer(1024)
    mesos._ZN7process4UPIDC1EPKc(pid, 'master@' + line.strip())
    mesos._ZN5mesos6master8detector24StandaloneMasterDetector7appointERKN7process4UPIDE(detector, pid)
os._exit(0)
