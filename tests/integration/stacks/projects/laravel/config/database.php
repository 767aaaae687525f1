<?php

return [
    'default' => 'pgsql',
    'migrations' => 'migrations',
    'connections' => [
        'pgsql' => [
            'driver' => 'pgsql',
            'host' => 'db',
            'database' => 'postgres',
            'username' => 'postgres',
            'password' => env('POSTGRES_PASSWORD'),
        ],
    ],
];
