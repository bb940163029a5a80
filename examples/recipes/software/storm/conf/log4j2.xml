<Configuration>
  <Appenders>
    <Console name="stderr" target="SYSTEM_ERR"><PatternLayout pattern="%d %p %c{1}: %m%n"/></Console>
  </Appenders>
  <Loggers>
    <!-- The commands print their results with these loggers. -->
    <Logger name="org.apache.storm.command" level="info"/>
    <!-- Every readiness check would be logged. -->
    <Logger name="org.apache.storm.shade.org.apache.zookeeper.server.NIOServerCnxn" level="warn"/>
    <Root level="${sys:log.level:-info}"><AppenderRef ref="stderr"/></Root>
  </Loggers>
</Configuration>
