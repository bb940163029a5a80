"""An executor with the driver of pesos. Its tasks run until they are killed, and it returns each message with its process ID."""
import logging, os, time
from mesos.interface import Executor
from pesos.executor import PesosExecutorDriver
from pesos.vendor.mesos import mesos_pb2


def report(driver, task_id, state):
    driver.send_status_update(mesos_pb2.TaskStatus(task_id=task_id, state=state, timestamp=time.time()))


class Echo(Executor):
    def launchTask(self, driver, task):
        report(driver, task.task_id, mesos_pb2.TASK_RUNNING)

    def killTask(self, driver, task_id):
        report(driver, task_id, mesos_pb2.TASK_KILLED)

    def frameworkMessage(self, driver, data):
        driver.send_framework_message('%s %d' % (data, os.getpid()))

    def shutdown(self, driver):
        os._exit(0)


logging.basicConfig(level=logging.INFO)
PesosExecutorDriver(Echo()).start()
# Ends with its sandbox, whatever has become of the agent.
while os.path.exists(os.environ['MESOS_DIRECTORY']):
    time.sleep(0.5)
os._exit(0)
