"""What holds for every test with faults of real processes."""

from patient_status import patient_status  # noqa: F401 a fixture
