<!-- A worker logs to logs/workers-artifacts/ in the sandbox of its supervisor. -->
<Configuration>
  <Properties>
    <Property name="file">${sys:workers.artifacts}/${sys:storm.id}/${sys:worker.port}/worker.log</Property>
  </Properties>
  <Appenders>
    <RollingFile name="file" fileName="${file}" filePattern="${file}.%i">
      <PatternLayout pattern="%d %p %c{1}: %m%n"/>
      <SizeBasedTriggeringPolicy size="20 MB"/>
    </RollingFile>
  </Appenders>
  <Loggers>
    <Root level="info"><AppenderRef ref="file"/></Root>
  </Loggers>
</Configuration>
