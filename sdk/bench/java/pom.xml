<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <!-- The parent provides the lint profile. `prepare` compiles with javac, and uses this file only to download jetcd. -->
  <parent>
    <groupId>baton</groupId>
    <artifactId>baton-parent</artifactId>
    <version>0.2.0</version>
    <relativePath>../../java</relativePath>
  </parent>
  <artifactId>baton-bench</artifactId>

  <profiles>
    <!-- A profile, so that the linters do not download jetcd. -->
    <profile>
      <id>jetcd</id>
      <dependencies>
        <dependency>
          <groupId>io.etcd</groupId>
          <artifactId>jetcd-core</artifactId>
          <version>0.8.7</version>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
