<link rel="stylesheet" href="{{ mix('/app.css') }}">
<h1>Release {{ $release }}</h1>
