<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>baton</groupId>
    <artifactId>baton-parent</artifactId>
    <version>0.2.0</version>
  </parent>
  <artifactId>baton-spring-integration</artifactId>
  <description>Spring Integration's LockRegistry on Baton</description>

  <properties>
    <module.name>baton.spring</module.name>
  </properties>

  <dependencies>
    <dependency>
      <groupId>baton</groupId>
      <artifactId>baton-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>org.springframework.integration</groupId>
      <artifactId>spring-integration-core</artifactId>
      <version>7.2.1</version>
    </dependency>
    <dependency>
      <groupId>baton</groupId>
      <artifactId>baton-junit</artifactId>
      <version>${project.version}</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
