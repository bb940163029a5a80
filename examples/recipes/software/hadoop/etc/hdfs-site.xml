<!-- The settings of HDFS that servers and clients share. -->
<configuration>
  <property><name>dfs.namenode.rpc-bind-host</name><value>0.0.0.0</value></property>
  <property><name>dfs.namenode.http-bind-host</name><value>0.0.0.0</value></property>
  <property><name>dfs.namenode.http-address</name><value>namenode-0:9870</value></property>
  <property><name>dfs.namenode.datanode.registration.ip-hostname-check</name><value>false</value></property>
  <!-- A file is complete only when two hosts have it. -->
  <property><name>dfs.namenode.replication.min</name><value>2</value></property>
  <!-- With three DataNodes, there is no spare one that could replace a failed one during a write. -->
  <property><name>dfs.client.block.write.replace-datanode-on-failure.best-effort</name><value>true</value></property>
  <property><name>dfs.namenode.avoid.read.stale.datanode</name><value>true</value></property>
  <property><name>dfs.namenode.avoid.write.stale.datanode</name><value>true</value></property>
  <!-- Lets the NameNode leave safe mode while one of two copies is away. -->
  <property><name>dfs.namenode.safemode.replication.min</name><value>1</value></property>
</configuration>
