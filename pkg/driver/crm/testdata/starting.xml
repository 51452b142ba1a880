<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml --fence-history=2">
  <pacemakerd sys_from="pacemakerd" state="running" last_updated="2026-12-17 06:20:31Z"/>
  <status code="0" message="OK">
    <errors>
      <error>Could not connect to the CIB: Transport endpoint is not connected</error>
    </errors>
  </status>
</pacemaker-result>
