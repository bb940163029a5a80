<!-- The settings that servers and clients share. The host names are those of the jobs in hadoop.toml. -->
<configuration>
  <property><name>fs.defaultFS</name><value>hdfs://namenode-0:8020</value></property>
  <property><name>hadoop.tmp.dir</name><value>${user.dir}/data</value></property>
  <!-- Packets for the former address of an instance get no answer, so clients must soon look the name up again. -->
  <property><name>ipc.client.connect.timeout</name><value>3000</value></property>
</configuration>
