version: v2
lint:
  use:
    - STANDARD
  except:
    # Python names generated modules after their folder. In a folder divco, they would hide our package divco.
    - PACKAGE_DIRECTORY_MATCH
    # As in Google's API guidelines, methods return the resource itself, such as Sweep, and a request names its
    # resource, such as GetSweepRequest. Uploads and downloads are one protocol, so they share their messages.
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
  ignore_only:
    # Only workers call these services. The classes that implement them have the names with the suffix.
    SERVICE_SUFFIX:
      - divco_api/exchange
breaking:
  # The API only grows. Stored records hold these messages as JSON, so names count as well as numbers.
  use:
    - FILE
  # Only servers of one build talk to each other.
  ignore:
    - divco_api/exchange
