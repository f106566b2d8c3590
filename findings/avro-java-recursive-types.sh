#!/usr/bin/env bash
# Apache Avro's Java parser refuses some valid schemas only because a record refers to itself.
#
# Since Avro 1.12 the default of a union may be a value of any branch. The parser takes {} for a union of a map and a record
# in either order, unless that record is the enclosing one and comes first. A schema registry that is to give Java's verdicts
# has to refuse it too.
#
# Needs Java 17 and Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2026-12-28 with org.apache.avro:avro:1.12.1:
#   another record, then the map: accepted
#   the map, then the enclosing record: accepted
#   the enclosing record, then the map: Schema fields not set yet
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat > pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>finding</groupId><artifactId>finding</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.avro</groupId><artifactId>avro</artifactId><version>1.12.1</version></dependency>
  </dependencies>
</project>
XML
mvn --quiet --batch-mode -Dmaven.repo.local=repository -DoutputDirectory=libs org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies

cat > Finding.java <<'JAVA'
public class Finding {
    static void parse(String what, String branches) {
        String text = "{'type':'record','name':'Node','fields':[{'name':'next','type':[" + branches + "],'default':{}}]}";
        try {
            new org.apache.avro.Schema.Parser().parse(text.replace('\'', '"'));
            System.out.println(what + ": accepted");
        } catch (org.apache.avro.AvroRuntimeException refusal) {
            System.out.println(what + ": " + refusal.getMessage());
        }
    }

    public static void main(String[] args) {
        String map = "{'type':'map','values':'int'}";
        parse("another record, then the map", "{'type':'record','name':'Leaf','fields':[{'name':'n','type':'int'}]}," + map);
        parse("the map, then the enclosing record", map + ",'Node'");
        parse("the enclosing record, then the map", "'Node'," + map);
    }
}
JAVA
java -Dslf4j.internal.verbosity=ERROR -cp 'libs/*' Finding.java | tee seen
[[ $(cut -d: -f2 seen | tr -d '\n') == ' accepted accepted Schema fields not set yet' ]]
