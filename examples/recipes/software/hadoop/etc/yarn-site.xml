<!-- The settings of YARN that servers and clients share. -->
<configuration>
  <property><name>yarn.resourcemanager.hostname</name><value>resourcemanager-0</value></property>
  <property><name>yarn.resourcemanager.bind-host</name><value>0.0.0.0</value></property>
  <property><name>yarn.resourcemanager.connect.retry-interval.ms</name><value>3000</value></property>
  <property><name>yarn.scheduler.minimum-allocation-mb</name><value>256</value></property>
  <property><name>yarn.nodemanager.aux-services</name><value>mapreduce_shuffle</value></property>
  <property><name>yarn.nodemanager.log-dirs</name><value>${user.dir}/logs</value></property>
  <property><name>yarn.nodemanager.vmem-check-enabled</name><value>false</value></property>
  <property><name>yarn.nodemanager.env-whitelist</name><value>HADOOP_HOME,JAVA_HOME,JAVA_TOOL_OPTIONS,LANG,PATH,TZ</value></property>
</configuration>
